package subscriber_test

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// The users have exactly the rights that docs/bus.md lists.
const (
	user          = "bus on >secret resetchannels &prod:crm:* +ping "
	plainRights   = "+subscribe +unsubscribe +publish "
	shardedRights = "+ssubscribe +sunsubscribe +spublish "
	clusterRights = "+cluster|nodes +cluster|links"
	listenerUser  = "listener on >secret resetchannels &prod:crm:* +ping +psubscribe +ssubscribe " +
		"+cluster|nodes"
	sentinelUser = "watcher on >other +sentinel|master +sentinel|get-master-addr-by-name " +
		"+sentinel|replicas"
)

// secured returns the configuration for a group with these users.
func secured(g *redistest.Group, mode subscriber.Mode, addrs ...string) subscriber.Config {
	cfg := config("")
	cfg.Mode, cfg.Addresses, cfg.TLS, cfg.Namespace = mode, addrs, g.TLS, "prod:crm"
	cfg.Username, cfg.Password = "bus", "secret"
	return cfg
}

// follower is a subscriber of the tenants a, b, and c, with a publisher. Of three shards, b is on
// the first, c on the second, and a on the third.
type follower struct {
	*handler

	t   *testing.T
	cfg subscriber.Config
	s   *subscriber.Subscriber
	p   *subscriber.Publisher
	ids int
}

func follow(t *testing.T, cfg subscriber.Config) *follower {
	t.Helper()
	f := &follower{handler: newHandler(), t: t, cfg: cfg, p: newPublisher(t, cfg)}
	f.s = startSubscriber(t, cfg, f.handler)
	f.s.Follow("a", "b", "c")
	return f
}

// awaitStatus waits for a status of the connection of tenant a.
func (f *follower) awaitStatus(what string, ok func(subscriber.ConnStatus) bool) {
	f.t.Helper()
	for end := time.Now().Add(patience); !ok(f.s.Status()[f.s.Conn("a")]); {
		if time.Now().After(end) {
			f.t.Fatalf("no %s: %+v", what, f.s.Status())
		}
		<-time.After(5 * time.Millisecond) // sleep: polls
	}
}

func (f *follower) stops(reason string) {
	f.t.Helper()
	f.awaitStatus(reason, func(s subscriber.ConnStatus) bool {
		return !s.Live && strings.Contains(fmt.Sprint(s.Err), reason)
	})
}

func (f *follower) degrades(reason string, replicated bool) {
	f.t.Helper()
	f.awaitStatus(reason, func(s subscriber.ConnStatus) bool {
		return s.Live && s.Replicated == replicated && strings.Contains(fmt.Sprint(s.Weakness), reason)
	})
}

// works waits until the proofs are complete, and an event of each tenant arrives before a fence.
func (f *follower) works() {
	f.t.Helper()
	f.awaitStatus("working bus", func(s subscriber.ConnStatus) bool {
		return s.Live && s.Weakness == nil && !s.Replicated && f.delivers("a") && f.delivers("b") &&
			f.delivers("c")
	})
	f.reset()
}

func (f *follower) delivers(tenant string) bool {
	ctx, cancel := context.WithTimeout(f.t.Context(), patience)
	defer cancel()
	f.ids++
	id := strconv.Itoa(f.ids)
	if _, err := f.p.Announce(ctx, tenant, "roles", subscriber.Announcement{ID: id}); err != nil {
		f.t.Fatal(err)
	}
	return f.s.Fence(ctx, f.s.Conn(tenant)) == nil && f.has("event "+tenant+" "+id)
}

// passesNotes checks that a note of the greatest length returns.
func (f *follower) passesNotes() {
	f.t.Helper()
	note := strings.Repeat("n", 37)
	f.s.SendNote(note)
	select {
	case got := <-f.s.Notes():
		if got != note {
			f.t.Errorf("got the note %q", got)
		}
	case <-time.After(patience):
		f.t.Error("the note does not return")
	}
}

// listens checks that Listen gets an event of tenant a.
func (f *follower) listens(tenant string) {
	f.t.Helper()
	cfg := f.cfg
	cfg.Username, cfg.Topics = "listener", kinds{}.Topics()
	ctx, cancel := context.WithTimeout(f.t.Context(), patience)
	defer cancel()
	var got []string
	err := subscriber.Listen(ctx, cfg, tenant, func() { f.delivers("a") }, func(m subscriber.Message) {
		got = append(got, m.Tenant, m.Topic)
		cancel()
	})
	if err != nil || fmt.Sprint(got) != "[a roles]" {
		f.t.Errorf("Listen got %v, %v", got, err)
	}
}

func do(t testing.TB, r *redistest.Server, command ...any) {
	t.Helper()
	must(t, r.Client().Do(t.Context(), command...).Err())
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRedisForbiddenTenantAndMarks(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	narrow := []any{"resetchannels", "&crm:~beat:*", "&crm:a:*", "&crm:b:roles", "&crm:c:*", "+@all"}
	addUser(t, r, "bus", narrow...)
	f := follow(t, config("redis://bus:secret@"+r.Addr()))
	for doubts := range 2 { // Redis disconnects a client that loses a channel
		f.degrades("channels of 1 of the tenants", false)
		f.awaitLine(t, "denied b")
		f.awaitLine(t, "confirmed c")
		if !f.delivers("a") || !f.delivers("c") || f.has("confirmed b") {
			t.Errorf("calls %q", f.without("proof"))
		}
		addUser(t, r, "bus", "&crm:b:*")
		f.awaitLine(t, "confirmed b")
		if n := f.s.Status()[0].Channels; f.count("doubt") != doubts || n != 7 {
			t.Errorf("%d channels, calls %q", n, f.without("proof"))
		}
		f.works()
		addUser(t, r, "bus", narrow...)
	}
}

func TestRedisWrongModes(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	sentinel := redistest.StartSentinel(t, server)
	servers, sentinels := []string{server.Addr()}, []string{sentinel.Addr()}
	for reason, cfg := range map[string]subscriber.Config{
		"is not a sentinel":            {Mode: "sentinel", MasterName: "main", Addresses: servers},
		`the master name "man"`:        {Mode: "sentinel", MasterName: "man", Addresses: sentinels},
		"set redis.mode to standalone": {Mode: "cluster", Addresses: servers},
		"set redis.mode to sentinel":   {Mode: "cluster", Addresses: sentinels},
	} {
		follow(t, cfg).stops(reason)
	}
}

func TestRedisSentinels(t *testing.T) {
	t.Parallel()
	g := redistest.StartSentinels(t, redistest.Options{
		Replicas: 1, TLS: true, Users: []string{user + plainRights, listenerUser},
		SentinelUsers: []string{sentinelUser},
	})
	cfg := secured(&g.Group, subscriber.ModeSentinel, g.Addrs()...)
	cfg.MasterName = redistest.MasterName
	follow(t, cfg).stops("check redis.sentinel_username")
	cfg.SentinelUsername, cfg.SentinelPassword = "watcher", "other"
	f := follow(t, cfg)
	f.works()
	f.listens("")
	f.passesNotes()

	// A sentinel that stalls for 2 s does nothing for 30 s, and gives up a failover that is late.
	do(t, g.Sentinels[0], "SENTINEL", "DEBUG", "tilt-trigger", patience.Milliseconds())
	do(t, g.Sentinels[0], "SENTINEL", "SET", cfg.MasterName, "failover-timeout",
		patience.Milliseconds())
	must(t, g.Failover(t.Context()))
	f.awaitLine(t, "doubt topology")
	f.stops("two masters: the sentinels name " + g.Servers[1].Addr())
	g.Servers[0].Stop()
	f.works()

	g.Sentinels[1].Stop()
	f.works()
	g.Sentinels[2].Stop()
	f.stops("1 of 3 sentinels")
	g.Sentinels[2].Restart()
	f.works()
}

func TestRedisSentinelsDisagree(t *testing.T) {
	t.Parallel()
	master := redistest.Start(t)
	right, wrong := redistest.StartSentinel(t, master), redistest.StartSentinel(t, redistest.Start(t))
	cfg := config("")
	cfg.Mode, cfg.MasterName = subscriber.ModeSentinel, redistest.MasterName
	cfg.Addresses = []string{right.Addr(), wrong.Addr()}
	f := follow(t, cfg)
	f.stops("the sentinels disagree")
	nameMaster(t, wrong, master)
	f.works()
}

// The old master works on, and no sentinel lists it, so it does not count as a second master.
func TestRedisSentinelsNameAnotherMaster(t *testing.T) {
	t.Parallel()
	sentinel, next := redistest.StartSentinel(t, redistest.Start(t)), redistest.Start(t)
	cfg := config(sentinel.Addr())
	cfg.Mode, cfg.MasterName = subscriber.ModeSentinel, redistest.MasterName
	follow(t, cfg).works()
	nameMaster(t, sentinel, next)
	awaitSubscription(t, next)
}

func nameMaster(t *testing.T, sentinel, master *redistest.Server) {
	t.Helper()
	host, port, _ := net.SplitHostPort(master.Addr())
	both := sentinel.Client().Pipeline() // so that no heartbeat finds the sentinel without a master
	both.Do(t.Context(), "SENTINEL", "REMOVE", redistest.MasterName)
	both.Do(t.Context(), "SENTINEL", "MONITOR", redistest.MasterName, host, port, 1)
	_, err := both.Exec(t.Context())
	must(t, err)
}

func awaitSubscription(t *testing.T, next *redistest.Server) {
	t.Helper()
	waitFor(t, "subscription at the new master", func() bool {
		return next.Client().PubSubNumSub(t.Context(), "crm:a:roles").Val()["crm:a:roles"] == 1
	})
}

func TestRedisCluster(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, redistest.Options{
		TLS: true, Users: []string{user + plainRights + clusterRights, listenerUser},
	})
	cfg := secured(&c.Group, subscriber.ModeCluster, c.Addrs()[:2]...)
	f := follow(t, cfg)
	f.works()
	f.listens("")
	f.passesNotes()
	for i := range 60 {
		do(t, c.Servers[i%3], "PUBLISH", "prod:crm:a:users", fmt.Sprintf(`{"eventId":"x%d"}`, i))
		if must(t, f.s.Fence(t.Context(), 0)); !f.has(fmt.Sprint("event a x", i)) {
			t.Fatalf("the fence held before the event of server %d", i%3)
		}
	}

	addUser(t, c.Servers[2], "bus", "-cluster|links")
	f.degrades("grant +cluster|links", true)
	addUser(t, c.Servers[2], "bus", "+cluster|links")
	f.works()

	c.Servers[1].Stop()
	c.Servers[2].Stop()
	f.stops("waiting until 2 of 3 servers answer")
	c.Servers[1].Restart()
	for _, s := range c.Servers[:2] {
		do(t, s, "CONFIG", "SET", "cluster-node-timeout", 1000)
	}
	f.degrades("are not covered", false) // the dead server has failed, and no longer counts
	f.reset()
	c.Servers[2].Restart()
	f.await(t, "doubt", func(lines []string) bool { return countPrefix(lines, "doubt") > 0 })
	f.works()
}

func TestClusterHostNamesAreUnreachable(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, redistest.Options{Masters: 2})
	name := subscriber.DeadEnd(t, c.Addrs())
	for _, s := range c.Servers {
		do(t, s, "CONFIG", "SET", "cluster-announce-hostname", name)
	}
	waitFor(t, "names", func() bool {
		return strings.Count(c.Servers[0].Client().ClusterNodes(t.Context()).Val(), name) == 2
	})
	cfg := config(c.Addrs()[0])
	cfg.Mode, cfg.Sharded = subscriber.ModeCluster, true
	follow(t, cfg).works()
}

// TestRedisClusterLosesEventBetweenBeats replaces a link while no beat is on its way.
func TestRedisClusterLosesEventBetweenBeats(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, redistest.Options{Masters: 1, Replicas: 1})
	cfg := config(c.Addrs()[0])
	cfg.Heartbeat, cfg.ProofTTL = time.Hour, 2*time.Hour
	plain := follow(t, cfg)
	cfg.Mode, cfg.Sharded = subscriber.ModeCluster, true
	sharded := follow(t, cfg)
	plain.works()
	sharded.works()

	master, replica := c.Servers[0], c.Servers[1]
	master.Freeze()
	do(t, replica, "CONFIG", "SET", "cluster-link-sendbuf-limit", "100kb")
	waitFor(t, "overflow of the link", func() bool {
		do(t, replica, "PUBLISH", "other", strings.Repeat("x", 1<<20))
		return !strings.Contains(replica.Client().ClusterInfo(t.Context()).Val(), "limit_exceeded:0")
	})
	master.Thaw()
	must(t, c.Await(t.Context()))
	for _, f := range []*follower{plain, sharded} {
		if f.s.Fence(t.Context(), 0) == nil && !f.has("doubt link") {
			t.Error("a fence held over a new link")
		}
		f.awaitLine(t, "doubt link")
		f.works()
	}
}

// TestRedisClusterAsStandalone grants access to a cluster step by step.
func TestRedisClusterAsStandalone(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, redistest.Options{Users: []string{user + plainRights}})
	for _, s := range c.Servers[1:] {
		do(t, s, "ACL", "SETUSER", "bus", "off", "+cluster|nodes", "+cluster|links")
	}
	f := follow(t, secured(&c.Group, subscriber.ModeStandalone, startEndpoint(t, c.Servers[0]).addr))
	f.degrades("grant +cluster|nodes +cluster|links", true)
	waitFor(t, "event", func() bool { return f.delivers("a") })
	addUser(t, c.Servers[0], "bus", "+cluster|nodes", "+cluster|links")
	f.degrades("cannot reach 2 of 3 servers", true)
	addUser(t, c.Servers[1], "bus")
	f.degrades("cannot reach 1 of 3 servers", true)
	addUser(t, c.Servers[2], "bus")
	f.works()
	c.Servers[2].Stop()
	f.stops("waiting until 1 of 3 servers answer")
}

func TestRedisSharded(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, redistest.Options{
		Replicas: 1, TLS: true, Users: []string{user + shardedRights + clusterRights, listenerUser},
	})
	cfg := secured(&c.Group, subscriber.ModeCluster, c.Addrs()[0])
	cfg.Sharded, cfg.Connections = true, 2 // each has two masters
	f := follow(t, cfg)
	f.works()
	f.listens("a")
	f.passesNotes()
	const channel = "prod:crm:{a}:roles"
	do(t, c.Servers[5], "SPUBLISH", channel, `{"eventId":"replica"}`)
	if must(t, f.s.Fence(t.Context(), 1)); !f.has("event a replica") {
		t.Error("the fence held before the event of a replica")
	}

	for i := range 300 {
		f.s.Follow(fmt.Sprint("tenant-", i))
	}
	f.await(t, "confirmations", func(l []string) bool { return countPrefix(l, "confirmed t") == 300 })
	for _, master := range c.Servers[:3] {
		if n := len(master.Client().PubSubShardChannels(t.Context(), "*").Val()); n < 170 || n > 240 {
			t.Errorf("%s has %d of 600 channels", master.Addr(), n)
		}
	}

	since := f.s.Status()[0].Since
	must(t, c.MoveSlot(t.Context(), channel, 0))
	f.awaitLine(t, "doubt topology")
	must(t, c.Await(t.Context()))
	f.works()

	slot := c.Servers[0].Client().ClusterKeySlot(t.Context(), channel).Val()
	do(t, c.Servers[0], "CLUSTER", "DELSLOTS", slot)
	f.stops(fmt.Sprintf("slots %d to %[1]d are not covered", slot))
	do(t, c.Servers[0], "CLUSTER", "ADDSLOTS", slot)
	f.works()

	// Two masters answer MOVED with each other's address.
	id := func(i int) string { return c.Servers[i].Client().ClusterMyID(t.Context()).Val() }
	do(t, c.Servers[0], "CLUSTER", "SETSLOT", slot, "NODE", id(1))
	f.stops("MOVED")
	do(t, c.Servers[0], "CLUSTER", "SETSLOT", slot, "NODE", id(0))
	f.works()
	if status := f.s.Status()[0]; !status.Since.Equal(since) {
		t.Errorf("the connection of other slots ended: %v", status.Err)
	}

	do(t, c.Servers[3], "CLUSTER", "FAILOVER", "TAKEOVER")
	f.await(t, "doubt", func(lines []string) bool { return countPrefix(lines, "doubt") > 0 })
	f.works()

	c.Servers[1].Stop()
	c.Servers[2].Stop()
	f.stops("1 of 3 masters")
	c.Servers[1].Restart()
	c.Servers[2].Restart()
	f.works()
}
