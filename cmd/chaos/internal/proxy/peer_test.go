package proxy_test

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
)

// callers identifies streams and datagrams by their port.
type callers struct {
	mu    sync.Mutex
	ports map[string]string
}

func (c *callers) stream(conn net.Conn) (string, bool) { return c.datagram(conn.RemoteAddr()) }

func (c *callers) datagram(from net.Addr) (string, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name, ok := c.ports[from.Network()+from.String()]
	return name, ok
}

// dial opens a socket of a caller.
func (c *callers) dial(t *testing.T, g *proxy.Proxy, network, name string) net.Conn {
	c.mu.Lock() // the proxy may ask before Dial returns
	defer c.mu.Unlock()
	s, err := net.Dial(network, g.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	c.ports[network+s.LocalAddr().String()] = name
	return s
}

// startIdentifying starts a proxy that distinguishes callers.
func startIdentifying(t *testing.T, target string) (*proxy.Proxy, *callers) {
	c := &callers{ports: make(map[string]string)}
	g, err := proxy.StartIdentifying(target, proxy.Identify{Stream: c.stream, Datagram: c.datagram})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return g, c
}

func call(t *testing.T, g *proxy.Proxy) net.Conn {
	c, err := net.Dial("tcp", g.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestDisconnectsOneCaller(t *testing.T) {
	here := goleak.IgnoreCurrent()
	t.Cleanup(func() { goleak.VerifyNone(t, here) })
	g, known := startIdentifying(t, echo(t))
	a, b := known.dial(t, g, "tcp", "a"), known.dial(t, g, "tcp", "b")
	for _, c := range []net.Conn{a, b} {
		if got := sends(c, "hello", long); got != "hello" {
			t.Fatalf("got %q", got)
		}
	}
	g.SetFrom("a", proxy.Fault{Disconnect: true})
	again := known.dial(t, g, "tcp", "a")
	for _, cut := range []net.Conn{a, again} {
		cut.SetReadDeadline(time.Now().Add(long))
		if n, err := cut.Read(make([]byte, 1)); err == nil {
			t.Fatalf("the cut caller got %d bytes", n)
		}
	}
	if got := sends(b, "still there", long); got != "still there" {
		t.Fatalf("the other caller got %q", got)
	}
}

func TestRefusesUnknownCallers(t *testing.T) {
	g, _ := startIdentifying(t, echo(t))
	g.SetFrom("a", proxy.Fault{Disconnect: true})
	c := call(t, g)
	io.WriteString(c, "hello")
	c.SetReadDeadline(time.Now().Add(long))
	if n, err := c.Read(make([]byte, 1)); err == nil {
		t.Fatalf("got %d bytes", n)
	}
}

func TestFreezesOneCaller(t *testing.T) {
	g, known := startIdentifying(t, echo(t))
	a := known.dial(t, g, "tcp", "a")
	sends(a, "hello", long)
	g.SetFrom("a", proxy.Fault{FreezeUp: true, FreezeDown: true})
	if got := sends(a, "frozen", short); got != "" {
		t.Fatalf("got %q while frozen", got)
	}
	g.SetFrom("a", proxy.Fault{})
	if got := sends(a, "", long); got != "frozen" {
		t.Fatalf("got %q after the thaw", got)
	}
}

func TestClosesSilentConnections(t *testing.T) {
	here := goleak.IgnoreCurrent()
	t.Cleanup(func() { goleak.VerifyNone(t, here) })
	g, known := startIdentifying(t, echo(t))
	call(t, g)
	sends(known.dial(t, g, "tcp", "a"), "hello", long)
}

// arrives returns the next datagram, or nothing after a timeout.
func arrives(t *testing.T, s net.PacketConn, within time.Duration) string {
	b := make([]byte, 64)
	s.SetReadDeadline(time.Now().Add(within))
	n, _, err := s.ReadFrom(b)
	if err != nil {
		return ""
	}
	return string(b[:n])
}

func TestDatagrams(t *testing.T) {
	target, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { target.Close() })
	g, c := startIdentifying(t, target.LocalAddr().String())
	a, b := c.dial(t, g, "udp", "a"), c.dial(t, g, "udp", "b")
	for _, step := range []struct {
		what  string
		fault proxy.Fault
		from  net.Conn
		want  string
		in    time.Duration
	}{
		{"passes", proxy.Fault{}, a, "passes", long},
		{"cut", proxy.Fault{Disconnect: true}, a, "", short},
		{"of another", proxy.Fault{Disconnect: true}, b, "of another", long},
		{"after the cut", proxy.Fault{}, a, "after the cut", long},
		{"frozen", proxy.Fault{FreezeUp: true, FreezeDown: true}, a, "", short},
		{"second", proxy.Fault{}, a, "frozen", long}, // in their order
	} {
		g.SetFrom("a", step.fault)
		io.WriteString(step.from, step.what)
		if got := arrives(t, target, step.in); got != step.want {
			t.Fatalf("%s: got %q, want %q", step.what, got, step.want)
		}
	}
	if got := arrives(t, target, long); got != "second" {
		t.Fatalf("got %q, want second", got)
	}
	g.SetFrom("a", proxy.Fault{Delay: short})
	begin := time.Now()
	io.WriteString(a, "late")
	if got, took := arrives(t, target, long), time.Since(begin); got != "late" || took < short {
		t.Fatalf("got %q after %v", got, took)
	}
}
