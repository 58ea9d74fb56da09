package proxy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// ConnType selects connections.
type ConnType int

// The types of connections. A new connection counts as one of OtherConns until it subscribes.
const (
	AllConns ConnType = iota
	PubSubConns
	OtherConns
)

// Fault is a fault of connections. The zero value passes everything on.
type Fault struct {
	Conns ConnType
	// Disconnect closes the connections and refuses new ones.
	Disconnect bool
	// FreezeUp holds back the data to the server, FreezeDown the data to the client.
	FreezeUp, FreezeDown bool
	// Delay delays the data in each direction.
	Delay time.Duration
	// DropAfter closes a connection after this many bytes to the client; 0 means never.
	DropAfter int64
	// Target passes new connections on to another server. It applies to all types of connections.
	Target string
	// DropMessages drops the messages of Redis subscriptions and passes on everything else, like
	// a server that lost the other servers.
	DropMessages bool
}

// Identify finds the names of callers. The proxy refuses unknown ones: their datagrams always,
// and their connections during a fault.
type Identify struct {
	// Stream returns the caller of a connection. It may be slow, so only a fault calls it.
	Stream func(net.Conn) (caller string, ok bool)
	// Datagram returns the caller that sends from an address; nil if the server takes only streams.
	Datagram func(net.Addr) (caller string, ok bool)
}

// Proxy passes connections on to a server. Create it with [Start], [StartIdentifying], or
// [StartBalancer].
type Proxy struct {
	target   func() string
	identify Identify
	tcp      net.Listener
	udp      *net.UDPConn // nil without datagrams
	wg       sync.WaitGroup

	mu      sync.Mutex
	faults  map[string]Fault // by caller; all are "" unless the proxy identifies them
	changed chan struct{}    // closed when faults or closed change
	conns   map[*conn]struct{}
	closed  bool

	patience time.Duration // see OnSlow
	slow     func()
	observer Observer
}

// conn is a connection through the proxy. The proxy's mutex guards its fields.
type conn struct {
	client net.Conn
	server net.Conn // nil until the proxy has connected to the server
	caller string
	// isKnown means that Identify.Stream has been asked, and isRefused that it found no caller.
	isKnown, isRefused bool
	pubsub             bool
	passed             int64 // bytes to the client since the fault began

	waiting *time.Timer // runs while the client waits for a response; see Proxy.OnSlow
}

func (c *conn) close() {
	_ = c.client.Close()
	if c.server != nil {
		_ = c.server.Close()
	}
}

// Start listens on a port of the loopback interface and passes connections on to the target.
func Start(target string) (*Proxy, error) { return StartIdentifying(target, Identify{}) }

// StartIdentifying is like [Start] for a proxy that distinguishes callers.
func StartIdentifying(target string, identify Identify) (*Proxy, error) {
	return start(func() string { return target }, identify)
}

// StartBalancer is like [Start] for a proxy that chooses a target for each connection.
func StartBalancer(target func() string) (*Proxy, error) { return start(target, Identify{}) }

func start(target func() string, identify Identify) (*Proxy, error) {
	p := &Proxy{
		target: target, identify: identify, faults: make(map[string]Fault),
		changed: make(chan struct{}), conns: make(map[*conn]struct{}),
	}
	if err := p.listen(); err != nil {
		return nil, err
	}
	p.wg.Go(p.accept)
	if p.udp != nil {
		p.wg.Go(p.receiveDatagrams)
	}
	return p, nil
}

// listen finds a port that is free for streams, and for datagrams if the server takes them.
func (p *Proxy) listen() (err error) {
	const tries = 10
	for range tries {
		if p.tcp, err = net.Listen("tcp", "127.0.0.1:0"); err != nil || p.identify.Datagram == nil {
			return err
		}
		var at *net.UDPAddr
		if at, err = net.ResolveUDPAddr("udp", p.Addr()); err == nil {
			if p.udp, err = net.ListenUDP("udp", at); err == nil {
				return nil
			}
		}
		_ = p.tcp.Close()
	}
	return err
}

// Addr returns the host:port to connect to.
func (p *Proxy) Addr() string { return p.tcp.Addr().String() }

// Set replaces the current fault of a proxy that does not distinguish callers.
func (p *Proxy) Set(f Fault) { p.SetFrom("", f) }

// SetFrom replaces the fault of one caller. It affects its connections in both directions, and its
// datagrams, which FreezeUp freezes.
func (p *Proxy) SetFrom(caller string, f Fault) {
	p.mu.Lock()
	p.faults[caller] = f
	p.notify()
	open := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	for _, c := range open {
		p.findCaller(c)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if c.caller == caller {
			c.passed = 0
		}
		if p.disconnects(c) {
			c.close()
		}
	}
}

// findCaller identifies a connection, unless no caller has a fault.
func (p *Proxy) findCaller(c *conn) {
	p.mu.Lock()
	isNeeded := p.identify.Stream != nil && !c.isKnown && p.hasFault()
	p.mu.Unlock()
	if !isNeeded {
		return
	}
	caller, ok := p.identify.Stream(c.client)

	p.mu.Lock()
	defer p.mu.Unlock()
	c.caller = caller
	c.isKnown = true
	c.isRefused = !ok
}

// hasFault reports whether any caller has a fault. Callers hold mu.
func (p *Proxy) hasFault() bool {
	for _, f := range p.faults {
		if f != (Fault{}) {
			return true
		}
	}
	return false
}

// OnSlow calls slow whenever a client has sent data, and has got none within the patience. It calls
// it again at the end of that wait.
func (p *Proxy) OnSlow(patience time.Duration, slow func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.patience = patience
	p.slow = slow
}

// beginWait notes that the client has sent data. Callers hold mu.
func (p *Proxy) beginWait(c *conn) {
	if p.slow != nil && c.waiting == nil {
		c.waiting = time.AfterFunc(p.patience, p.slow)
	}
}

// endWait notes that the client gets data, or has left. Callers hold the proxy's mutex.
func (c *conn) endWait() {
	if c.waiting == nil {
		return
	}
	if inTime := c.waiting.Stop(); !inTime {
		c.waiting.Reset(0)
	}
	c.waiting = nil
}

// notify wakes everyone who waits for a change. Callers hold mu.
func (p *Proxy) notify() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// Close closes the port and all connections, and waits for the goroutines.
func (p *Proxy) Close() {
	_ = p.tcp.Close()
	if p.udp != nil {
		_ = p.udp.Close()
	}
	p.mu.Lock()
	p.closed = true
	for c := range p.conns {
		c.close()
	}
	p.notify()
	p.mu.Unlock()
	p.wg.Wait()
}

// faultOf returns the fault that affects a connection now. Callers hold mu.
func (p *Proxy) faultOf(c *conn) Fault {
	f := p.faults[c.caller]
	if f.Conns == AllConns || c.pubsub == (f.Conns == PubSubConns) {
		return f
	}
	return Fault{}
}

func (p *Proxy) targetOf(c *conn) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(p.faults[c.caller].Target, p.target())
}

// disconnects reports whether a connection must not exist now. Callers hold mu.
func (p *Proxy) disconnects(c *conn) bool {
	return p.closed || c.isRefused || p.faultOf(c).Disconnect
}

func (p *Proxy) accept() {
	for {
		client, err := p.tcp.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			p.wg.Go(func() { p.serve(&conn{client: client}) })
		}
	}
}

// update changes a connection, and reports whether it may continue.
func (p *Proxy) update(c *conn, change func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	return !p.disconnects(c)
}

// dialTimeout limits connecting to the server, which runs on the same machine.
const dialTimeout = 2 * time.Second

func (p *Proxy) serve(c *conn) {
	defer c.close()
	defer p.update(c, func() { delete(p.conns, c) })
	defer p.update(c, c.endWait)
	if !p.update(c, func() { p.conns[c] = struct{}{} }) {
		return // the server must not notice
	}
	p.findCaller(c)
	if !p.update(c, func() {}) {
		return
	}
	dialer := net.Dialer{Timeout: dialTimeout}
	server, err := dialer.DialContext(context.Background(), "tcp", p.targetOf(c))
	if err != nil || !p.update(c, func() { c.server = server }) {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { p.pump(c, c.client, server, true) })
	wg.Go(func() { p.pump(c, server, c.client, false) })
	wg.Wait()
}

// chunk is data in transit.
type chunk struct {
	data []byte
	due  time.Time
}

// maxChunks limits the chunks in transit per direction, so that a delay does not stop the sender
// at once.
const maxChunks = 1024

// pump passes on the data of one direction. When either side ends, it closes both.
func (p *Proxy) pump(c *conn, from, to net.Conn, up bool) {
	chunks := make(chan chunk, maxChunks)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer c.close()
		for next := range chunks {
			if !p.deliver(c, to, next, up) {
				return
			}
		}
	}()
	defer func() { close(chunks); <-done }()
	frames := framer{subscriptions: p.newSubscriptions()}
	defer frames.subscriptions.lose()
	buffer := make([]byte, 16<<10)
	for p.awaitThaw(c, up) {
		n, err := from.Read(buffer)
		if n > 0 {
			select {
			case chunks <- p.filter(c, &frames, buffer[:n], up):
			case <-done:
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// filter returns the data to deliver. It notices subscriptions and requests.
func (p *Proxy) filter(c *conn, frames *framer, data []byte, up bool) chunk {
	p.mu.Lock()
	if up && subscribes(data) {
		c.pubsub = true
	}
	if up {
		p.beginWait(c)
	}
	pubsub, f := c.pubsub, p.faultOf(c)
	p.mu.Unlock()
	due := time.Now().Add(f.Delay)
	if !up && pubsub {
		return chunk{frames.add(data, f.DropMessages), due}
	}
	return chunk{bytes.Clone(data), due}
}

// deliver writes a chunk when it is due and the direction is not frozen.
func (p *Proxy) deliver(c *conn, to net.Conn, next chunk, up bool) bool {
	<-time.After(time.Until(next.due))
	if !p.awaitThaw(c, up) {
		return false
	}
	n := int64(len(next.data))
	p.mu.Lock()
	if limit := p.faultOf(c).DropAfter; !up && limit > 0 {
		n = max(min(n, limit-c.passed), 0)
		c.passed += n
	}
	if !up {
		c.endWait()
	}
	p.mu.Unlock()
	_, err := to.Write(next.data[:n])
	return err == nil && n == int64(len(next.data))
}

// awaitThaw waits while the direction is frozen. It returns false if the proxy closes.
func (p *Proxy) awaitThaw(c *conn, up bool) bool {
	for {
		p.mu.Lock()
		f, changed, closed := p.faultOf(c), p.changed, p.closed
		p.mu.Unlock()
		if frozen := up && f.FreezeUp || !up && f.FreezeDown; closed || !frozen {
			return !closed
		}
		<-changed
	}
}

// receiveDatagrams queues datagrams by caller.
func (p *Proxy) receiveDatagrams() {
	queues := make(map[string]chan chunk)
	defer func() {
		for _, queue := range queues {
			close(queue)
		}
	}()
	buffer := make([]byte, 64<<10) // more than any datagram
	for {
		n, from, err := p.udp.ReadFrom(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // the port of the server is closed
		}
		caller, ok := p.identify.Datagram(from)
		if !ok {
			continue
		}
		c := &conn{caller: caller}
		queue := queues[caller]
		if queue == nil {
			queue = make(chan chunk, maxChunks)
			queues[caller] = queue
			p.wg.Go(func() { p.forwardDatagrams(c, queue) })
		}
		if p.update(c, func() {}) {
			select {
			case queue <- p.filter(c, nil, buffer[:n], true):
			default: // lost, as in the buffer of a socket
			}
		}
	}
}

// forwardDatagrams writes the datagrams of a caller when they are due and not frozen.
func (p *Proxy) forwardDatagrams(c *conn, queue <-chan chunk) {
	to, err := net.ResolveUDPAddr("udp", p.target())
	for next := range queue {
		<-time.After(time.Until(next.due))
		if err == nil && p.awaitThaw(c, true) && p.update(c, func() {}) {
			_, _ = p.udp.WriteToUDP(next.data, to)
		}
	}
}
