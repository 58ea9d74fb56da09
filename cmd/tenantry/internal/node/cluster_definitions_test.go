package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// memberKinds extends credits-kinds.yaml. No list has the keys that begin with slowKey, so these
// users are unknown until their events arrive.
const memberKinds = `
  - name: user-status
    class: critical
    ttl: 1h
    topics: [{name: members}]
    event: {key: event.data.key}
    document: {key: doc.key, value: {status: "'active'", roles: "['member']"}}
    origin: {one: "/{tenant}/members/{key}", list: "/{tenant}/members"}
  - name: role
    class: critical
    ttl: 1h
    items: {member: {permissions: [a]}}
`

// inRoll runs a test for each of three nodes, with a text replaced in the kinds of that node. Only
// two nodes own the tenant "t".
func inRoll(t *testing.T, from, to string, test func(c *testCluster), options ...Option) {
	t.Helper()
	credits, err := os.ReadFile("testdata/credits-kinds.yaml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	kinds := string(credits) + memberKinds
	files := map[string]string{"old": kinds, "new": strings.ReplaceAll(kinds, from, to)}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, changed := range []string{"n1", "n2", "n3"} {
		withKinds := func(cfg *config.Config) {
			cfg.Kinds.File = config.File(filepath.Join(dir, "old"))
			if cfg.Node.Name == changed {
				cfg.Kinds.File = config.File(filepath.Join(dir, "new"))
			}
		}
		t.Run(changed, func(t *testing.T) { withPayer(t, 3, test, append(options, withKinds)...) })
	}
}

func TestNewMembersGetInDuringARoll(t *testing.T) {
	inRoll(t, "permissions: [a]", "permissions: [a, b]", func(c *testCluster) {
		for _, n := range c.serving() {
			user := slowKey + n.name
			for _, want := range []bool{false, true} {
				a, err := n.client.Permits(c.Context(), "t", "a", user)
				if err != nil || a.Allowed != want {
					c.Errorf("%s: got %+v, %v, want %t", n.name, a, err, want)
				}
				c.bus.publish("t", "members", fmt.Sprintf(`{"data":{"key":%q}}`, user))
			}
		}
	}, confirmingNoes)
}

func TestPaymentsWorkDuringARoll(t *testing.T) {
	for _, kind := range []string{"balances", "costs", "members"} {
		t.Run(kind, func(t *testing.T) {
			inRoll(t, "/"+kind, "/new-"+kind, func(c *testCluster) {
				for _, n := range c.serving() {
					c.wantCredits(n.client, 1000, false)
					c.wantCredits(n.client, c.pay(), true)
					c.wantCredits(n.client.WithCurrent(), c.pay(), true)
				}
			}, confirmingNoes)
		})
	}
}

func TestNoesShareReadsDuringARoll(t *testing.T) {
	inRoll(t, "/balances", "/wallets", func(c *testCluster) {
		before := c.origin.readCount()
		var callers sync.WaitGroup
		for i := range 250 {
			time.Sleep(2 * time.Millisecond)
			callers.Go(func() { c.wantCredits(c.serving()[i%3].client, 1000, false) })
		}
		callers.Wait()
		if reads := c.origin.readCount() - before; reads > 15 {
			c.Errorf("the noes of 500 ms took %d reads, want 20 a second and the first tries", reads)
		}
	}, confirmingNoes)
}
