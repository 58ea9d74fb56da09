package subscriber

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/subscriber/redistest"
)

// topologyOf merges views such as "a - 0-99, b a, c! -": the ID, with ! if it has failed, the
// master, and the slots. The first server of a view is its own.
func topologyOf(t *testing.T, texts ...string) *topology {
	var views []*clusterView
	for _, text := range texts {
		var reply strings.Builder
		for i, line := range strings.Split(text, ",") {
			words, flag := strings.Fields(line), "noflags"
			id, failed := strings.CutSuffix(words[0], "!")
			if i == 0 {
				flag = "myself"
			} else if failed {
				flag = "fail"
			}
			fmt.Fprintln(&reply, id, id+":1@2", flag, words[1], "0 0 1 connected",
				strings.Join(words[2:], " "))
		}
		v, err := parseClusterNodes(text[:1]+":1", reply.String())
		if err != nil {
			t.Fatal(err)
		}
		views = append(views, v)
	}
	return merge(views)
}

func TestPlanShards(t *testing.T) {
	for name, c := range map[string]struct {
		views []string
		want  string // each receiver with its senders, or the error
	}{
		"two shards":      {[]string{"a - 0-49, b - 50-200, c a, d b"}, "a:ac b:bd "},
		"failed replica":  {[]string{"a - 0-99, b! a"}, "a:a "},
		"cut-off replica": {[]string{"a - 0-99, b! a", "b a, a - 0-99"}, "a:ab "},
		"replica of a former master": {
			[]string{"a - 0-99, b! c, c! -", "b c, c - 0-99, a c"}, "a:ab ",
		},
		"migration":      {[]string{"a - 0-99 [5->-b], b -", "b - [5-<-a], a - 0-99"}, "a:a "},
		"removed server": {[]string{"b -", "a - 0-99"}, "a:a "},
		"other cluster":  {[]string{"a - 0-99", "b - 0-99"}, "a:a "},
		"cut-off master": {[]string{"a - 0-99, b! -", "b - 0-99, a b"}, "slot 0 has two masters"},
		"dead master":    {[]string{"a - 0-49, b! - 50-99"}, "slots 50 to 99 are not covered; start"},
		"loop":           {[]string{"a - 1-99, b - 0", "b -, a - 0-99"}, "b:1 answers MOVED to a:1"},
	} {
		p, err := topologyOf(t, c.views...).planShards(slotRange{0, 99})
		var got strings.Builder
		for _, g := range p.groups {
			got.WriteString(g.receiver.id + ":")
			for _, m := range g.senders {
				got.WriteString(m.id)
			}
			got.WriteString(" ")
		}
		if got.String() != c.want && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %q, %v, want %q", name, &got, err, c.want)
		}
	}
}

func TestClaimsNeedOneMasterForEachSlot(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func() slotRange {
			first := rapid.IntRange(0, 5).Draw(t, "first")
			return slotRange{first, rapid.IntRange(first, 5).Draw(t, "last")}
		}
		var cluster topology
		var masters [6]int
		for range rapid.IntRange(0, 3).Draw(t, "masters") {
			r := draw()
			cluster.members = append(cluster.members,
				&member{clusterNode: clusterNode{slots: []slotRange{r}}})
			for slot := r.first; slot <= r.last; slot++ {
				masters[slot]++
			}
		}
		r, want := draw(), true
		for _, n := range masters[r.first : r.last+1] {
			want = want && n == 1
		}
		if _, err := cluster.claims(r); (err == nil) != want {
			t.Fatalf("%v with the masters %v: %v", r, masters, err)
		}
	})
}

func TestSlots(t *testing.T) {
	if got := slotOf("123456789"); got != 0x31C3 { // from the specification of Redis Cluster
		t.Errorf("slot %#x", got)
	}
	for n := 1; n <= maxConnections; n++ {
		for conn := range n {
			r := rangeOf(conn, n)
			if connOf(r.first, n) != conn || connOf(r.last, n) != conn || connOf(r.last+1, n) != conn+1 {
				t.Errorf("connection %d of %d has %v", conn, n, r)
			}
		}
	}
}

func TestAnnouncedAddress(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.1:6379@16379": "10.0.0.1:6379", "fd00::1:6379@16379": "[fd00::1]:6379", ":0@0": "",
		"10.0.0.1:6379@16379,r1": "r1:6379", "r1:6379@1122,,shard-id=ab": "r1:6379",
	} {
		if got, _ := announcedAddresses(text); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestSilentServerDelaysOnePoll(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	cfg, _ := Config{Addresses: []string{r.Addr()}}.withDefaults()
	p := newPool(cfg)
	defer p.close()
	poll := func() error { return p.poll(t.Context(), cfg.Addresses, hello())[0].err }
	r.Freeze()
	end := time.Now().Add(time.Minute)
	for i := range 1000 {
		if err := poll(); !isTimeout(err) || time.Now().After(end) {
			t.Fatalf("poll %d is late, or has no timeout: %v", i, err)
		}
	}
	for r.Thaw(); poll() != nil; <-time.After(time.Millisecond) { // sleep: polls
		if time.Now().After(end) {
			t.Fatal("the server stays silent")
		}
	}
}

// More callers than ever before meet a server that accepts no more connections.
func TestPoolSharesConnectionsOfFullServer(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t)
	cfg, _ := Config{Addresses: []string{r.Addr()}, ProofTTL: time.Minute}.withDefaults()
	p := newPool(cfg)
	defer p.close()
	ask := func(int) error {
		replies, err := p.ask(t.Context(), r.Addr(), args{"BLPOP", "nothing", "0.01"}, hello())
		if err != nil {
			return err
		}
		return replies[1].Err()
	}
	err := errors.Join(ask(0), r.Client().ConfigSet(t.Context(), "maxclients", "1").Err())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(inParallel(make([]int, 8), ask)...); err != nil {
		t.Error(err)
	}
}

// DeadEnd returns a host name that needs no DNS. It hangs up at the ports of these addresses.
func DeadEnd(t *testing.T, addrs []string) string {
	t.Helper()
	const host = "127.0.0.2"
	for _, addr := range addrs {
		_, port, _ := net.SplitHostPort(addr)
		l, err := net.Listen("tcp", net.JoinHostPort(host, port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				_ = c.Close()
			}
		}()
	}
	return host
}

// The servers listen on 127.0.0.1 and have a certificate for localhost.
func TestClusterHostNamesAndAddresses(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, redistest.Options{
		Masters: 2, TLS: true,
		Users: []string{"old on >secret +cluster|nodes", "new on >secret +cluster|nodes +cluster|slots"},
	})
	_, port, _ := strings.Cut(c.Addrs()[1], ":")
	announce := func(ip, name, preferred string) {
		for _, s := range c.Servers {
			err := s.Client().Do(t.Context(), "CONFIG", "SET", "cluster-announce-ip", ip,
				"cluster-announce-hostname", name, "cluster-preferred-endpoint-type", preferred).Err()
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	// finds waits until a new surveyor finds the second server at an address, or fails for a reason.
	finds := func(user, serverName, want string) {
		t.Helper()
		cfg, _ := Config{
			Mode: ModeCluster, Addresses: c.Addrs()[:1], Username: user, Password: "secret",
			TLS: c.TLS.Clone(), ProofTTL: time.Minute,
		}.withDefaults()
		cfg.TLS.ServerName = serverName
		var got string
		for end := time.Now().Add(time.Minute); !strings.Contains(got, want); {
			if time.Now().After(end) {
				t.Fatalf("user %s: got %q, want %q", user, got, want)
			}
			<-time.After(50 * time.Millisecond) // sleep: polls
			s := newCluster(cfg)
			top, err := s.survey(t.Context(), time.Now())
			s.close()
			if err != nil {
				t.Fatal(err)
			}
			m := top.members[1-slices.Index(top.members, top.entry)]
			got = fmt.Sprintf("%s: %v", m.addr, m.err)
		}
	}
	byName, byIP := "localhost:"+port+": <nil>", "127.0.0.1:"+port+" (localhost): <nil>"
	announce("127.0.0.1", "localhost", "ip")
	finds("new", "", byIP)
	finds("old", "", byName)
	announce("127.0.0.1", "localhost", "hostname")
	finds("new", "", byName)

	unreachable := DeadEnd(t, c.Addrs())
	announce("127.0.0.1", unreachable, "ip")
	finds("new", "", "not "+unreachable)
	for _, user := range []string{"new", "old"} {
		finds(user, "localhost", "127.0.0.1:"+port+" ("+unreachable+"): <nil>")
	}
}

func FuzzClusterNodes(f *testing.F) {
	f.Add("a :1@2 myself,master - 0 0 1 connected 0-9 11 [5->-b]\nb ::1:1@2,b slave,fail a 0 0 1 x\n")
	f.Fuzz(func(t *testing.T, text string) {
		v, err := parseClusterNodes("a:1", text)
		if err != nil {
			return
		}
		p, err := merge([]*clusterView{v}).planShards(slotRange{0, 9})
		if err == nil && p.groups[0].slots[0].first != 0 {
			t.Errorf("the plan begins with %v", p.groups[0].slots)
		}
	})
}

func FuzzURL(f *testing.F) {
	f.Add("user", "/0")
	f.Add("a:1/", "?x#")
	f.Fuzz(func(t *testing.T, user, rest string) {
		const secret = "hunter2"
		url := "rediss://" + user + ":" + secret + "@host" + rest
		c, err := Config{Addresses: []string{url}}.WithoutURLs()
		shown := fmt.Sprint(c.Addresses)
		if err != nil {
			shown = err.Error()
		}
		if strings.Contains(shown, secret) && !strings.Contains(user+rest, secret) {
			t.Errorf("the password is in %s", shown)
		}
	})
}
