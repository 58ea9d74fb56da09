package acceptance

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/rpc/client"
)

const directory = "_directory"

// expectValue reads an item of the form "tenant kind key". It wants a part of the value, or
// "not found". Afterward the node has the item in memory, so it must learn of each change.
func (r recipe) expectValue(item, want string) {
	r.t.Helper()
	words := strings.Fields(item)
	res, err := client.GetAs[json.RawMessage](r.t.Context(), r.library.WithCurrent(), words[0],
		words[1], words[2])
	got := string(res.Value)
	if errors.Is(err, client.ErrNotFound) {
		got = "not found"
	}
	if !strings.Contains(got, want) {
		r.t.Fatalf("%s: got %s, %v, want %s", item, got, err, want)
	}
}

// announced runs SQL, and returns each "tenant/kind" that a round names for its rows.
func (r recipe) announced(sql string) (names string) {
	r.t.Helper()
	const query = `select concat(string_agg(distinct tenant || '/' || kind collate "C", ' '))
		from tenantry_outbox.rounds where round > $1`
	var round int64
	r.awaitRounds()
	err := r.QueryRow(r.t.Context(), "select round from tenantry_outbox.latest").Scan(&round)
	if err != nil {
		r.t.Fatal(err)
	}
	r.MustExec(sql)
	r.awaitRounds()
	if err := r.QueryRow(r.t.Context(), query, round).Scan(&names); err != nil {
		r.t.Fatal(err)
	}
	return names
}

func (r recipe) awaitRounds() {
	nodetest.Until(r.t, "the outbox is empty", func() (isEmpty bool) {
		row := r.QueryRow(r.t.Context(), "select count(*) = 0 from tenantry_outbox.outbox")
		return row.Scan(&isEmpty) == nil && isEmpty
	})
}

func TestRecipeAPIKeys(t *testing.T) {
	hash := func(secret string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(secret))) }
	key := func(secret string) string { return directory + " api-key " + hash(secret) }
	const insert = "insert into api_keys values ('key-%[1]s', 1, '%s', encode(sha256('%[1]s'), 'hex'))"
	r := startRecipe(t, "keys.sql", secondOrg, fmt.Sprintf(insert, "b", "editor"))
	r.expectValue(key("a"), "not found")
	r.expect("1 key-a docs.read", "user_unknown")
	got := r.announced(fmt.Sprintf(insert, "a", "member"))
	if got != "1/user-status _directory/api-key" {
		t.Errorf("a new key changes %s", got)
	}
	r.expectValue(key("a"), `{"id":"key-a","org":1}`)
	r.expect("1 key-a docs.read", "yes")
	r.expect("1 key-a docs.write", "operation_not_permitted")
	r.expect("2 key-a docs.read", "user_unknown")

	r.MustExec("update api_keys set hash = $1 where id = 'key-a'", hash("replaced"))
	r.expectValue(key("a"), "not found")
	r.expectValue(key("replaced"), "key-a")
	r.MustExec("update api_keys set revoked_at = now() where id = 'key-a'")
	r.expect("1 key-a docs.read", "user_inactive")
	r.expect("1 key-b docs.write", "yes")
	r.endAll("api_keys", "docs.read")
	r.expect("1 key-b docs.write", "user_inactive")
	r.expect("1 ann docs.write", "yes")
}

func TestRecipeMyOrganizations(t *testing.T) {
	const ann = directory + " memberships ann"
	r := startRecipe(t, "memberships.sql", secondOrg)
	r.expectValue(ann, `{"orgs":[1]}`)
	got := r.announced("insert into members values (9, 2, 'ann', 'member')")
	if got != "2/user-status _directory/memberships" {
		t.Errorf("a new member changes %s", got)
	}
	r.expectValue(ann, `{"orgs":[1,2]}`)
	r.MustExec("delete from members where user_id = 'ann'")
	r.expectValue(ann, "not found")
}

func TestRecipeDataForTheHandler(t *testing.T) {
	r := startRecipe(t, "data.sql")
	r.expect("1 bob docs.read", "yes")
	r.expect("1 ann reports.read", "not_in_plan")
	r.expectValue("1 user-status bob", `"orgId":1,"memberId":2`)
	r.expectValue("1 plan 1", `"name":"trial"`)
	r.MustExec("update subscriptions set name = 'pro'")
	r.expectValue("1 plan 1", `"name":"pro"`)
}

func TestRecipeLimits(t *testing.T) {
	r := startRecipe(t, "limits.sql", "alter table subscriptions drop constraint subscriptions_pkey",
		"create index on subscriptions (org)")
	r.expectValue("1 plan 1", `"limits":{"docs":50}`)
	var requests sync.WaitGroup
	for range 60 {
		requests.Go(func() {
			// The sleep delays the commit, so that the transactions overlap.
			if _, err := r.Exec(t.Context(), "select add_doc(1, 'a', 50), pg_sleep(0.01)"); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	r.MustExec("select add_doc(1, 'without a limit', null)")
	var docs int
	err := r.QueryRow(t.Context(), "select count(*) from docs").Scan(&docs)
	if docs != 50 {
		t.Errorf("got %d documents, %v, want 50", docs, err)
	}

	r.MustExec(`insert into subscriptions values (1, '{*}', 'infinity', '{"docs": 500}')`)
	r.expectValue("1 plan 1", `"limits":{"docs":500}`)
	r.expect("1 ann docs.write", "yes")
}
