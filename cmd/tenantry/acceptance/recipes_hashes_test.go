package acceptance

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/rpc/client"
)

func TestRecipeKeysThatTheQueryHashes(t *testing.T) {
	const hash = "encode(sha256(secret::bytea), 'hex')"
	file := strings.Replace(recipeFile(t, "keys.sql"), "k.hash as key, k.id, k.org from api_keys k",
		hash+" as key, id from secrets where is_live", 1)
	guide := func(first string) string { return nodetest.ManualBlock(t, "postgres.md", first) }
	d := nodetest.NewDatabase(t, guide("-- schema.sql")+guide("-- more.sql"), file)
	d.MustExec(nodetest.ManualBlock(t, "recipes.md", "-- keys.sql") + `
		create table secrets (id serial, secret text, is_live boolean default true);
		create index on secrets (` + hash + `) where is_live;
		insert into secrets (secret) select n from generate_series(1, 20) n`)
	d.Env = append(d.Env, "TENANTRY_TELEMETRY_AUDIT_PER_SECOND=0")
	process := d.StartDerived(1)[0]
	library := nodetest.NewClient(t, client.Config{Nodes: []string{process.URL}})
	r := recipe{d, t, process, nodetest.NewDecider(t, process), library}
	item := func(secret string) string {
		return fmt.Sprintf("%s api-key %x", directory, sha256.Sum256([]byte(secret)))
	}
	expectOldKeys := func() {
		for n := 1; n <= 20; n++ {
			r.expectValue(item(fmt.Sprint(n)), fmt.Sprintf(`{"id":%d}`, n))
		}
	}
	reads := func() float64 { return process.MetricOrZero("tenantry_origin_requests_total") }
	expectOldKeys()

	// The cast reads two backslashes as one.
	before := reads()
	for stored, secret := range map[string]string{"new": "new", `é\\`: `é\`} {
		r.expectValue(item(secret), "not found")
		r.announced("insert into secrets (secret) values ('" + stored + "')")
		r.expectValue(item(secret), `"id"`)
		expectOldKeys()
		r.announced("delete from secrets where secret = '" + stored + "'")
		r.expectValue(item(secret), "not found")
	}
	if got := reads() - before; got >= 20 {
		t.Errorf("two new keys caused %v reads, so the node has read the old ones again", got)
	}

	// The cast fails for a single backslash. The write succeeds, and hides no other change.
	r.announced(`insert into secrets (secret, is_live) values ('a\b', false), ('late', true);
		update secrets set secret = '\x', is_live = false where secret = '1'`)
	r.expectValue(item("1"), "not found")
	r.expectValue(item("late"), `"id"`)
	r.announced("delete from secrets where not is_live")
	r.expectValue(item("2"), `{"id":2}`)
}
