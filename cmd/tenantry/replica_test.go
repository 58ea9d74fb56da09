package main

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

func TestReplicaIsReadyOnceItsQueriesHaveRun(t *testing.T) {
	t.Parallel()
	f := newFleetOn(t, noRedis, 0)
	for cause, n := range map[string]*fleetNode{
		"its password":        f.start("//tenantry:", "//tenantry:wrong"),
		"rolle":               f.start("[role]", "[rolle]"),
		"no item of a sample": f.start("'active' as", "true as"),
		"statsu":              f.start("as status", "as statsu"),
	} {
		n.AwaitOutput("not ready until")
		f.untilPageHas(n, "/readyz", cause)
		if n.IsReady() {
			t.Errorf("ready despite %q", cause)
		}
	}
	f.deploy(f.text(), reloadedLine)
	running := f.nodes[1]
	running.AwaitReady()

	logged := len(running.Output())
	f.database.Stop()
	late := f.start()
	late.AwaitOutput("not ready until")
	f.untilLogged(running, logged, "cannot read the database")
	if !running.IsReady() || late.IsReady() {
		t.Error("without the database, only the replica that has read it must be ready")
	}
	if err := f.database.Restart(); err != nil {
		t.Fatal(err)
	}
	late.AwaitReady()
}

func TestReplicaLingers(t *testing.T) {
	t.Parallel()
	testLinger(t, noRedis)
}

// TestLastMemberLingers is the last step of a move from a cluster to replicas.
func TestLastMemberLingers(t *testing.T) {
	t.Parallel()
	testLinger(t, newRedis(t))
}

func testLinger(t *testing.T, redis string) {
	t.Helper()
	f := newFleetOn(t, redis+"\ncluster: {drain_linger: 10m, drain_timeout: 10m}", 1)
	n := f.nodes[0]
	f.untilBob("docs.read", true)
	n.Send(syscall.SIGTERM)
	f.untilPageHas(n, "/readyz", "draining")
	f.exec("delete from members where user_id = 'bob'")
	f.untilBob("docs.read", false)
	for range 3 { // these polls outlast a normal shutdown
		f.exec("update members set user_id = 'bob' where user_id = 'ann'")
		f.untilBob("docs.read", true)
		f.exec("update members set user_id = 'ann' where user_id = 'bob'")
		f.untilBob("docs.read", false)
	}
	f.untilAnnComesFrom(n.Client, tenantryv1.Freshness_MEMORY)
}

func TestReplicaReloads(t *testing.T) {
	t.Parallel()
	f := newFleetOn(t, noRedis, 1)
	f.keepDeciding()
	near := f.nearClient(f.nodes[0].URL, new(lockedBuffer))
	const join = "\ncluster: {join: ['seed.invalid:7946']}"
	topics := f.text("      postgres:", "      topics: [{name: users}]\n      postgres:")
	f.deploy(f.text(noRedis, noRedis+join), "replicas know nothing of each other")
	f.deploy(topics, "these kinds have topics: user-status")
	f.deploy(strings.Replace(topics, noRedis, "", 1), "only a restart changes redis.mode")
	f.deploy(f.text(noRedis, join), "some changes need a restart")

	f.exec("update members set state = 'gone' where user_id = 'bob'")
	f.changeQuery("'active' as", "state as")
	f.untilBobAt(near, "docs.read", false)
	f.untilAnnComesFrom(near, tenantryv1.Freshness_NEAR)
}

func TestReplicaServesNoPeers(t *testing.T) {
	t.Parallel()
	n := newFleetOn(t, noRedis, 1).nodes[0]
	l, err := net.Listen("tcp", n.gossip)
	if err != nil {
		t.Fatalf("the port of the gossip is not free: %v", err)
	}
	_ = l.Close()
	transport := &http.Transport{TLSClientConfig: n.Access.TLS}
	web := &http.Client{Transport: transport, Timeout: time.Minute}
	defer web.CloseIdleConnections()
	res, err := web.Post(n.URL+"/tenantry.v1.PeerService/Get", "application/json",
		strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusNotFound {
		t.Errorf("PeerService answers %s", res.Status)
	}
}

func TestCommandsAtAReplica(t *testing.T) {
	t.Parallel()
	f := newFleetOn(t, noRedis, 1)
	f.untilBob("docs.read", true)
	env := variables(f.protection.CommandVariables())
	server := " --server " + f.nodes[0].URL
	for _, c := range []struct {
		command   string
		status    int
		out, errs string
	}{
		{"members" + server, 0, "ready  none", showsOneReplica},
		{"members" + server, 0, "  " + release + "\n", showsOneReplica},
		{"ring 1" + server, 0, "each replica answers for every tenant", showsOneReplica},
		{"tenants" + server, 0, "n1", showsOneReplica},
		{"tenant 1" + server, 0, "user-status", showsOneReplica},
		{"audit --full --tenant 1" + server, 0, "2 of 2", showsOneReplica},
		{"invalidate 1 user-status bob" + server, 0, "invalidated on n1\n" + reachedOneReplica, ""},
		{"invalidate 1 user-status -o json" + server, 0, `"n1"`, reachedOneReplica},
		{"invalidate 2 --all" + server, 0, reachedOneReplica, ""},
		{"invalidate --all" + server, 0, reachedOneReplica, ""},
		{"publish 1 users --config " + f.draft, exitUsage, "", "have no bus"},
		{"events check --config " + f.draft, exitUsage, "", "have no bus"},
		{"drain n2" + server, exitNegative, "", "another replica has answered"},
		{"drain n1" + server, 0, "n1 has left", ""},
	} {
		env.tenantry("", strings.Fields(c.command)...).expect(t, c.status, c.out, c.errs)
	}
}

func TestReplicasBehindOneAddress(t *testing.T) {
	t.Parallel()
	withEachBalancer(t, func(f *fleet, b *balancer) {
		var log lockedBuffer
		c := f.nearClient(b.url, &log)
		f.untilBobAt(c, "docs.read", true)
		for range 4 {
			f.exec("update members set role = 'guest' where user_id = 'bob'")
			if d, err := c.WithCurrent().Authorize(f.Context(), "1", "docs.read", "bob"); err != nil ||
				d.Allowed {
				f.Fatalf("a current decision after the revocation: %+v, %v", d, err)
			}
			f.untilBobAt(c, "docs.read", false)
			f.exec("update members set role = 'member' where user_id = 'bob'")
			f.untilBobAt(c, "docs.read", true)
			b.next() // so that the other replica gets the same call
		}
		f.untilAnnComesFrom(c, tenantryv1.Freshness_NEAR)
		res, err := c.Ring(f.Context(), "")
		if err != nil || res.GetRing() == nil || len(res.GetRing().GetMembers()) > 0 {
			f.Errorf("want a ring without members, got %v, %v", res, err)
		}
		if sessions := c.Stats().Sessions; sessions != 1 || log.String() != "" {
			f.Errorf("%d sessions, and the log has: %s", sessions, &log)
		}
	})
}

func TestWatchResetsAtAnotherReplica(t *testing.T) {
	t.Parallel()
	f := newFleetOn(t, noRedis, 2)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	// next returns the first message, or the first that is no proof.
	next := func(n *fleetNode, from []byte) *tenantryv1.WatchResponse {
		for m, err := range n.Client.Watch(ctx, "1", client.From(from)) {
			if err != nil {
				t.Fatal(err)
			}
			if from == nil || m.GetProof() == nil {
				return m
			}
		}
		return nil
	}
	for _, n := range f.nodes {
		f.untilAnnComesFrom(n.Client, tenantryv1.Freshness_MEMORY)
	}
	position := next(f.nodes[0], nil).GetPosition()
	f.exec("delete from members where user_id = 'bob'")
	if m := next(f.nodes[0], position); m.GetChange().GetKey() != "bob" {
		t.Errorf("at the same replica: %v", m)
	}
	if m := next(f.nodes[1], position); m.GetReset_() == nil {
		t.Errorf("at the other replica: %v", m)
	}
}

func TestMoveToAClusterAndBack(t *testing.T) {
	t.Parallel()
	withEachBalancer(t, func(f *fleet, b *balancer) {
		near := f.nearClient(b.url, new(lockedBuffer))
		defer f.keepAsking(near)()
		serving := []*fleetNode{f.nodes[0], f.nodes[1]}
		redis := newRedis(f.T)
		for i, line := range []string{redis, redis, noRedis, noRedis} {
			old := serving[0]
			serving = append(serving[1:], f.start(noRedis, line))
			serving[1].AwaitReady()
			old.Send(syscall.SIGTERM)
			b.use(serving...)
			old.AwaitOutput("msg=stopped")

			// Changes reach the nodes of both modes.
			role := []string{"guest", "member"}[i%2]
			f.exec("update members set role = '" + role + "' where user_id = 'bob'")
			for _, c := range []*client.Client{near, serving[0].Client, serving[1].Client} {
				f.untilBobAt(c, "docs.read", role == "member")
			}
			f.untilAnnComesFrom(near, tenantryv1.Freshness_NEAR)
		}
	})
}

// nearClient returns a client with copies, which would call each member that it learns of.
func (f *fleet) nearClient(url string, log *lockedBuffer) *client.Client {
	f.Helper()
	c := f.protection.Access.NewClient(f, client.Config{
		Nodes: []string{url}, Route: true, NearCache: client.NearCache{Tenants: []string{"*"}},
		Timeout: time.Minute, Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	f.untilAnnComesFrom(c, tenantryv1.Freshness_NEAR)
	return c
}

func (f *fleet) untilAnnComesFrom(c *client.Client, source tenantryv1.Freshness_Source) {
	f.Helper()
	until(f.T, "ann's answer comes from "+source.String(), func() bool {
		d, err := c.Authorize(f.Context(), "1", "docs.read", "ann")
		return err == nil && d.Freshness.GetSource() == source
	})
}
