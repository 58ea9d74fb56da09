package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const (
	fleetTenants = 12
	noRedis      = "redis: {mode: none}"
	fleetSchema  = `create role tenantry login password '%s';
		create table members (org int, user_id text, role text, state text default 'active',
			primary key (org, user_id));
		insert into members select org, name, 'member'
		from generate_series(1, %d) org, unnest(array['ann', 'bob']) name`
	fleetConfig = `%s
origin: {timeout: 1m, postgres: {url: %q}}
kinds:
  preset: postgres
  overrides:
    role:
      items:
        member: {permissions: [docs.read]}
    user-status:
      postgres:
        query: |
          select org as tenant, user_id as key, 'active' as status, array[role] as roles
          from members
`
)

// fleet is a cluster of protected nodes with PostgreSQL, and the file that its operator edits.
type fleet struct {
	*testing.T
	database   *postgrestest.Server
	protection *nodetest.Protection // of the next nodes; nil for plaintext without tokens
	draft      string               // path of the file
	nodes      []*fleetNode
}

// fleetNode has its own copy of the file.
type fleetNode struct {
	*nodetest.Process
	gossip    string
	isReplica bool
}

// newFleet migrates a new database, and waits for some nodes.
func newFleet(t *testing.T, nodes int) *fleet {
	t.Helper()
	return newFleetOn(t, newRedis(t), nodes)
}

// newRedis starts a server, and returns its line in a file.
func newRedis(t *testing.T) string {
	t.Helper()
	return fmt.Sprintf("redis: {addresses: [%q]}", redistest.Start(t).Addr())
}

// newFleetOn is newFleet with another first line of the file.
func newFleetOn(t *testing.T, redis string, nodes int) *fleet {
	t.Helper()
	f := &fleet{T: t, database: postgrestest.New(t), protection: nodetest.NewProtection(t)}
	f.exec(fmt.Sprintf(fleetSchema, postgrestest.Password, fleetTenants))
	f.draft = file(t, "tenantry.yaml", fmt.Sprintf(fleetConfig, redis,
		f.database.URL("tenantry", "postgres")))
	f.command("tables", "--write")
	f.exec(f.command("migration"))
	for range nodes {
		f.start()
	}
	f.untilClean()
	return f
}

func (f *fleet) exec(sql string) {
	f.Helper()
	if err := f.database.Exec("postgres", sql); err != nil {
		f.Fatal(err)
	}
}

// command runs a subcommand of "postgres" on the draft, and returns its output.
func (f *fleet) command(args ...string) string {
	f.Helper()
	r := tenantry("", append([]string{"postgres", args[0], "--config", f.draft}, args[1:]...)...)
	if r.status != 0 {
		f.Fatalf("%v: %+v\n%s", args, r, f.text())
	}
	return r.out
}

// text returns the draft with some texts replaced. Each old one is followed by the new one.
func (f *fleet) text(edits ...string) string {
	f.Helper()
	data, err := os.ReadFile(f.draft)
	if err != nil {
		f.Fatal(err)
	}
	text := string(data)
	for i := 0; i < len(edits); i += 2 {
		if !strings.Contains(text, edits[i]) {
			f.Fatalf("no %q in\n%s", edits[i], text)
		}
		text = strings.Replace(text, edits[i], edits[i+1], 1)
	}
	return text
}

// edit changes the draft, and derives its tables.
func (f *fleet) edit(edits ...string) {
	f.Helper()
	rewrite(f.T, f.draft, f.text(edits...))
	f.command("tables", "--write")
}

// start starts a node with an edited copy of the draft.
func (f *fleet) start(edits ...string) *fleetNode {
	f.Helper()
	config := f.text(edits...)
	n := &fleetNode{gossip: freeAddress(f), isReplica: strings.Contains(config, noRedis)}
	f.nodes = append(f.nodes, n)
	env := []string{"TENANTRY_TELEMETRY_LOG_LEVEL=info", "TENANTRY_LISTEN_GOSSIP=" + n.gossip}
	if !n.isReplica {
		isReplica := func(other *fleetNode) bool { return other.isReplica }
		members := slices.DeleteFunc(slices.Clone(f.nodes), isReplica)
		env = append(env, "TENANTRY_CLUSTER_JOIN="+members[0].gossip,
			fmt.Sprint("TENANTRY_CLUSTER_EXPECT=", len(members)))
	}
	rig := nodetest.Rig{Config: config, Protection: f.protection}
	n.Process = rig.Serve(f.T, fmt.Sprint("n", len(f.nodes)), env...)
	n.Client = n.Access.NewClient(f, client.Config{Nodes: []string{n.URL}, Timeout: time.Minute})
	n.AwaitOutput("msg=serving")
	return n
}

// deploy hands a text to all nodes at once, and waits until each has logged a line.
func (f *fleet) deploy(text, line string) {
	f.Helper()
	var logged []int
	for _, n := range f.nodes {
		logged = append(logged, len(n.Output()))
		n.Deploy(text)
	}
	for i, n := range f.nodes {
		f.untilLogged(n, logged[i], line)
	}
}

func (f *fleet) untilLogged(n *fleetNode, from int, text string) {
	f.Helper()
	until(f.T, "the log has "+text, func() bool {
		return strings.Contains(n.Output()[from:], text)
	})
}

func (f *fleet) untilPageHas(n *fleetNode, path, text string) {
	f.Helper()
	until(f.T, path+" has "+text, func() bool {
		page, _ := n.Access.Fetch(n.Admin + path)
		return strings.Contains(page, text)
	})
}

// untilClean waits until all nodes are ready, have their file in force, and have a proof.
func (f *fleet) untilClean() {
	f.Helper()
	for _, n := range f.nodes {
		n.AwaitReady()
		f.untilPageHas(n, "/metrics", "\ntenantry_config_last_reload_successful 1")
		f.untilPageHas(n, "/metrics", "\ntenantry_outbox_proven 1")
	}
}

// untilBob waits until each node has this answer for bob.
func (f *fleet) untilBob(operation string, isAllowed bool) {
	f.Helper()
	for _, n := range f.nodes {
		f.untilBobAt(n.Client, operation, isAllowed)
	}
}

func (f *fleet) untilBobAt(c *client.Client, operation string, isAllowed bool) {
	f.Helper()
	until(f.T, fmt.Sprint("bob's answer is ", isAllowed), func() bool {
		d, err := c.Authorize(f.Context(), "1", operation, "bob")
		return err == nil && d.Allowed == isAllowed
	})
}

// keepDeciding asks the nodes about ann until the test ends, and accepts only a yes. Some decisions
// bypass the memory, which would hide a short failure.
func (f *fleet) keepDeciding() {
	for _, n := range f.nodes {
		f.keepAsking(n.Client)
	}
}

// keepAsking is keepDeciding for one client.
func (f *fleet) keepAsking(plain *client.Client) (stop func()) {
	var deciding sync.WaitGroup
	ctx, cancel := context.WithCancel(f.Context())
	f.Cleanup(deciding.Wait)
	for _, c := range []*client.Client{plain, plain.WithCurrent(), plain.WithMaxAge(0)} {
		deciding.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				tenant := fmt.Sprint(1 + i%fleetTenants)
				d, err := c.Authorize(context.Background(), tenant, "docs.read", "ann")
				if err != nil || !d.Allowed {
					f.Errorf("decision %d: %+v, %v", i, d, err)
					return
				}
				time.Sleep(5 * time.Millisecond) // sleep: paces the load
			}
		})
	}
	return func() {
		cancel()
		deciding.Wait()
	}
}
