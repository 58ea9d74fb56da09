package node

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// fakeOrigin has one item, "a", for each kind and tenant. Its value is its version. The origin
// remembers when it replaced each version.
type fakeOrigin struct {
	mu        sync.Mutex
	down      bool
	replaced  map[string][]time.Time // by tenant; from version 1 on
	reads     int
	bigTenant string // has bigItems further items in each list
}

// The entries of the big tenant take about 15 of the 16 MiB that a tenant may use.
const (
	bigItems     = 14_000
	bigItemBytes = 1000
)

func bigKey(i int) string { return fmt.Sprintf("k%05d", i) }

func bigValue(i int) []byte { return fmt.Appendf(nil, `"%0*d"`, bigItemBytes, i) }

// slowKey starts the keys of further items, whose reads take 100 ms. Their value is {}.
const slowKey = "slow-"

// ServeHTTP serves /{tenant}/{kind} and /{tenant}/{kind}/{key}. A read takes 20 ms. The document is
// from the middle of this time.
func (o *fakeOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	tenant, rest, _ := strings.Cut(r.URL.Path[1:], "/")
	_, key, _ := strings.Cut(rest, "/")
	<-time.After(10 * time.Millisecond)
	o.mu.Lock()
	o.reads++
	version, down, isBig := len(o.replaced[tenant])+1, o.down, tenant == o.bigTenant
	o.mu.Unlock()
	<-time.After(10 * time.Millisecond)

	const document = `{"key":%q,"version":%d,"value":%s}`
	a := fmt.Sprintf(document, "a", version, strconv.Itoa(version))
	w.Header().Set("Content-Type", "application/json")
	switch {
	case down:
		w.WriteHeader(http.StatusServiceUnavailable)
	case key == "a":
		fmt.Fprint(w, a)
	case key == "":
		fmt.Fprint(w, "[", a)
		for i := 0; isBig && i < bigItems; i++ {
			fmt.Fprintf(w, ","+document, bigKey(i), 1, bigValue(i))
		}
		fmt.Fprint(w, "]")
	case strings.HasPrefix(key, slowKey):
		<-time.After(80 * time.Millisecond)
		fmt.Fprintf(w, document, key, 1, "{}")
	default:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "{}")
	}
}

func (o *fakeOrigin) setDown(down bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.down = down
}

// change replaces the items of a tenant and returns their new version.
func (o *fakeOrigin) change(tenant string) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.replaced[tenant] = append(o.replaced[tenant], time.Now())
	return uint64(len(o.replaced[tenant])) + 1
}

// replacedAt returns when a version was replaced, or false for the current one.
func (o *fakeOrigin) replacedAt(tenant string, version uint64) (at time.Time, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := o.replaced[tenant]
	if version > uint64(len(all)) {
		return at, false
	}
	return all[version-1], true
}

func (o *fakeOrigin) readCount() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.reads
}

// fakeBus is a Redis master with the commands of pub/sub.
type fakeBus struct {
	delay atomic.Int64 // added to the usual one
	pings atomic.Int64
	// server numbers the master that new connections reach, and publisher the one that gets the
	// events. Masters pass on nothing to each other.
	server, publisher atomic.Int64
	pinned            atomic.Pointer[string] // see pin
	// lookup, unless it is nil, returns the error of each new connection.
	lookup atomic.Pointer[func(context.Context) error]

	mu      sync.Mutex
	conns   map[*busConn]bool
	refused map[string]bool // by IP address
}

// busConn is a connection of a node. The mutex of the bus guards it.
type busConn struct {
	net.Conn

	ip       string
	server   int64
	channels map[string]bool
	unsent   []byte
	poke     chan struct{}
}

func (b *fakeBus) serve(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		c := &busConn{Conn: conn, channels: make(map[string]bool), poke: make(chan struct{}, 1)}
		c.ip, _, _ = net.SplitHostPort(conn.RemoteAddr().String())
		if ip := b.pinned.Load(); ip == nil || *ip != c.ip {
			c.server = b.server.Load()
		}
		b.mu.Lock()
		b.conns[c] = true
		if b.refused[c.ip] {
			c.Close()
		}
		b.mu.Unlock()
		go b.read(c)
		go b.write(c)
	}
}

func (b *fakeBus) read(c *busConn) {
	for r := bufio.NewReader(c); ; {
		command, err := readCommand(r)
		if err != nil {
			break
		}
		b.execute(c, strings.ToLower(command[0]), command[1:])
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.conns, c)
	close(c.poke)
}

// write delays each batch of replies and messages by 2 ms.
func (b *fakeBus) write(c *busConn) {
	defer c.Close()
	for range c.poke {
		<-time.After(2*time.Millisecond + time.Duration(b.delay.Load()))
		b.mu.Lock()
		batch := c.unsent
		c.unsent = nil
		b.mu.Unlock()
		c.Write(batch)
	}
}

func readCommand(r *bufio.Reader) ([]string, error) {
	readLength := func() (int, error) {
		line, err := r.ReadString('\n')
		if err != nil {
			return 0, err
		}
		return strconv.Atoi(strings.TrimSpace(line[1:]))
	}
	words, err := readLength()
	if err != nil {
		return nil, err
	}
	command := make([]string, words)
	for i := range command {
		size, err := readLength()
		if err != nil {
			return nil, err
		}
		word := make([]byte, size+len("\r\n"))
		if _, err := io.ReadFull(r, word); err != nil {
			return nil, err
		}
		command[i] = string(word[:size])
	}
	return command, nil
}

func (b *fakeBus) execute(c *busConn, name string, args []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch name {
	case "hello":
		c.send([]any{"mode", "standalone", "role", "master"})
	case "ping":
		b.pings.Add(1)
		c.send([]any{"pong", args[0]})
	case "publish":
		c.send(b.deliver(c.server, args[0], args[1]))
	case "subscribe":
		for _, channel := range args {
			c.channels[channel] = true
			c.send([]any{name, channel, len(c.channels)})
		}
	case "unsubscribe":
		for _, channel := range args {
			delete(c.channels, channel)
			c.send([]any{name, channel, len(c.channels)})
		}
	default:
		panic("the fake bus lacks the command " + name)
	}
}

func (c *busConn) send(reply any) {
	if len(c.unsent) == 0 {
		c.poke <- struct{}{}
	}
	switch r := reply.(type) {
	case int:
		c.unsent = fmt.Appendf(c.unsent, ":%d\r\n", r)
	case string:
		c.unsent = fmt.Appendf(c.unsent, "$%d\r\n%s\r\n", len(r), r)
	case []any:
		c.unsent = fmt.Appendf(c.unsent, "*%d\r\n", len(r))
		for _, element := range r {
			c.send(element)
		}
	}
}

// deliver sends a message to its subscribers. The caller holds mu.
func (b *fakeBus) deliver(server int64, channel, message string) (receivers int) {
	for c := range b.conns {
		if c.server == server && c.channels[channel] {
			c.send([]any{"message", channel, message})
			receivers++
		}
	}
	return receivers
}

func (b *fakeBus) publish(tenant, topic, event string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deliver(b.publisher.Load(), "crm:"+tenant+":"+topic, event)
}

// announce publishes a version of a tenant's items. The event sets the cost, and invalidates the
// user.
func (b *fakeBus) announce(tenant string, version uint64) {
	const event = `{"version":%d,"data":{"key":"a","value":%[1]d}}`
	b.publish(tenant, "changes", fmt.Sprintf(event, version))
}

// refuse closes the connections of a node, and its new ones until admit.
func (b *fakeBus) refuse(n *testNode) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refused[n.host.ip] = true
	for c := range b.conns {
		if c.ip == n.host.ip {
			c.Close()
		}
	}
}

func (b *fakeBus) admit(n *testNode) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.refused, n.host.ip)
}

// followers returns the IP addresses of the nodes that follow each tenant, sorted.
func (b *fakeBus) followers() map[string][]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	followers := make(map[string][]string)
	for c := range b.conns {
		for channel := range c.channels {
			if tenant, ok := strings.CutSuffix(strings.TrimPrefix(channel, "crm:"), ":changes"); ok {
				followers[tenant] = append(followers[tenant], c.ip)
			}
		}
	}
	for _, ips := range followers {
		slices.Sort(ips)
	}
	return followers
}
