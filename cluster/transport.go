package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxStreams limits the streams that others have open to this node. Each costs a goroutine for up
	// to streamTimeout. memberlist has the same limit for concurrent exchanges. Further streams are
	// closed.
	maxStreams = 128
	// maxHostStreams limits the streams from one IP address, so that no host can block all others.
	maxHostStreams = maxStreams / 2
)

var errClosed = errors.New("the gossip has ended")

// transport wraps another transport. It limits streams and packets, and its Shutdown ends all
// streams and dials. memberlist's own Shutdown waits for nothing, so its streams could continue for
// seconds.
type transport struct {
	memberlist.NodeAwareTransport

	bind      string // as configured
	advertise netip.AddrPort
	accepted  chan net.Conn
	packets   chan *memberlist.Packet
	metrics   *metrics
	ready     chan struct{} // closed when streams may be accepted
	stopped   chan struct{} // closed to end the pumps
	pumps     sync.WaitGroup
	// failedDials delivers the address of a failed dial, if a receiver is waiting.
	failedDials chan string

	mu      sync.Mutex
	closed  bool
	open    map[io.Closer]struct{}
	inbound map[string]int // streams by host
}

func newTransport(inner memberlist.NodeAwareTransport, bind string, advertise netip.AddrPort,
	m *metrics) *transport {
	return &transport{
		NodeAwareTransport: inner, bind: bind, advertise: advertise, metrics: m,
		accepted: make(chan net.Conn), packets: make(chan *memberlist.Packet),
		ready: make(chan struct{}), stopped: make(chan struct{}),
		open: make(map[io.Closer]struct{}), inbound: make(map[string]int),
		failedDials: make(chan string),
	}
}

// FinalAdvertiseAddr returns the address that [Cluster.Listen] has determined.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.advertise.Addr().AsSlice(), int(t.advertise.Port()), nil
}

// StreamCh returns the accepted streams.
func (t *transport) StreamCh() <-chan net.Conn { return t.accepted }

// PacketCh returns the received packets.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// start starts the pumps. They run until Shutdown, and continue while the inner transport shuts
// down, because that may wait until its last stream and packet are received.
func (t *transport) start() {
	t.pumps.Go(t.pumpStreams)
	t.pumps.Go(t.pumpPackets)
}

func (t *transport) pumpPackets() {
	for {
		select {
		case p := <-t.NodeAwareTransport.PacketCh():
			if isCompressed(p.Buf) {
				t.metrics.dropped.Inc()
				continue
			}
			select {
			case t.packets <- p:
			case <-t.stopped:
			}
		case <-t.stopped:
			return
		}
	}
}

func (t *transport) pumpStreams() {
	for {
		select {
		case conn := <-t.NodeAwareTransport.StreamCh():
			t.accept(conn)
		case <-t.stopped:
			return
		}
	}
}

func (t *transport) accept(conn net.Conn) {
	s := newStream(conn, t)
	s.host = hostOf(conn)
	if !t.track(s, s.host) {
		t.metrics.dropped.Inc()
		_ = conn.Close()
		return
	}
	select {
	case <-t.ready:
	case <-t.stopped:
	}
	select {
	case t.accepted <- s:
	case <-t.stopped:
		_ = s.Close()
	}
}

// WriteToAddress sends a packet. It accepts only IP addresses. Answers go to the address that the
// request contains; if that were a name, the lookup would delay all other packets.
func (t *transport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	if _, err := netip.ParseAddrPort(to.Addr); err != nil {
		return time.Time{}, err
	}
	t.metrics.sent.Add(float64(len(b)))
	return t.NodeAwareTransport.WriteToAddress(b, to)
}

// DialAddressTimeout opens a stream. Shutdown ends the dial and the stream.
func (t *transport) DialAddressTimeout(to memberlist.Address,
	timeout time.Duration) (net.Conn, error) {
	conn, err := t.dial(to, timeout)
	if err != nil {
		select {
		case t.failedDials <- to.Addr:
		default:
		}
		return nil, err
	}
	s := newStream(conn, t)
	if !t.track(s, "") {
		_ = conn.Close()
		return nil, errClosed
	}
	return s, nil
}

func (t *transport) dial(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if _, ok := t.NodeAwareTransport.(*memberlist.NetTransport); !ok {
		return t.NodeAwareTransport.DialAddressTimeout(to, timeout)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	d := &pendingDial{cancel}
	if !t.track(d, "") {
		return nil, errClosed
	}
	defer t.untrack(d, "")
	return new(net.Dialer).DialContext(ctx, "tcp", to.Addr)
}

// Shutdown ends all streams and dials, then the inner transport.
func (t *transport) Shutdown() error {
	for _, c := range t.close() {
		_ = c.Close()
	}
	err := t.NodeAwareTransport.Shutdown()
	close(t.stopped)
	t.pumps.Wait()
	return err
}

func (t *transport) close() (open []io.Closer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	for c := range t.open {
		open = append(open, c)
	}
	return open
}

// track registers a stream or dial for Shutdown. It returns false if host, which opened the stream,
// or all hosts have too many. Host is empty if this node opened it.
func (t *transport) track(c io.Closer, host string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	full := t.inbound[host] >= maxHostStreams || t.countInbound() >= maxStreams
	if t.closed || host != "" && full {
		return false
	}
	t.open[c] = struct{}{}
	if host != "" {
		t.inbound[host]++
	}
	return true
}

func (t *transport) countInbound() (n int) {
	for _, streams := range t.inbound {
		n += streams
	}
	return n
}

func (t *transport) untrack(c io.Closer, host string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.open, c)
	if t.inbound[host]--; t.inbound[host] <= 0 {
		delete(t.inbound, host)
	}
}

// hostOf returns the IP address of the other side, without its port.
func hostOf(conn net.Conn) string {
	address := conn.RemoteAddr().String()
	host, _, _ := net.SplitHostPort(address)
	return cmp.Or(host, address, "unknown")
}

// isSelf reports whether this node would reach itself at the address.
func (t *transport) isSelf(at netip.AddrPort) bool {
	if at == t.advertise {
		return true
	}
	sockets, ok := t.NodeAwareTransport.(*memberlist.NetTransport)
	return ok && int(at.Port()) == sockets.GetAutoBindPort() && t.listensOn(at.Addr())
}

func (t *transport) listensOn(ip netip.Addr) bool {
	host, _, _ := net.SplitHostPort(t.bind)
	if bound, err := netip.ParseAddr(host); err == nil && !bound.IsUnspecified() {
		return bound.Unmap() == ip
	}
	if ip.IsLoopback() || ip.IsUnspecified() {
		return true
	}
	local, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(local, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && prefix.Addr().Unmap() == ip
	})
}

// stream is a connection that its transport tracks until it is closed.
type stream struct {
	net.Conn

	in        guardedReader
	transport *transport
	host      string // that opened it; empty: this node
	once      sync.Once
	received  bool
}

func newStream(conn net.Conn, t *transport) *stream {
	return &stream{Conn: conn, in: guardedReader{stream: conn}, transport: t}
}

func (s *stream) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	if s.received = s.received || n > 0; !s.received && s.host != "" && errors.Is(err, io.EOF) {
		return 0, io.ErrUnexpectedEOF // memberlist would report a peer with another label
	}
	if errors.Is(err, errRefusedStream) {
		s.transport.metrics.dropped.Inc()
	}
	return n, err
}

func (s *stream) Write(p []byte) (int, error) {
	n, err := s.Conn.Write(p)
	s.transport.metrics.sent.Add(float64(n))
	return n, err
}

// Close may be called more than once.
func (s *stream) Close() error {
	err := net.ErrClosed
	s.once.Do(func() {
		s.transport.untrack(s, s.host)
		err = s.Conn.Close()
	})
	return err
}

// pendingDial lets Shutdown cancel a dial.
type pendingDial struct{ cancel context.CancelFunc }

func (d *pendingDial) Close() error {
	d.cancel()
	return nil
}

// nodeAware adapts a [memberlist.Transport] to [memberlist.NodeAwareTransport]. It ignores the
// names of nodes.
type nodeAware struct{ memberlist.Transport }

func (t nodeAware) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, to.Addr)
}

func (t nodeAware) DialAddressTimeout(to memberlist.Address,
	timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(to.Addr, timeout)
}

// Listen binds the gossip port and determines the address to announce. [Cluster.Run] calls it if
// necessary. Calling it earlier reports a port in use earlier. Only Run frees the port again.
// Further calls do nothing.
func (c *Cluster) Listen() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.transport != nil {
		return nil
	}
	inner, err := bind(&c.cfg, c.gossipLog)
	if err != nil {
		return err
	}
	advertise, err := advertisedAddress(&c.cfg, inner)
	if err != nil {
		return errors.Join(err, shutdownUnused(inner))
	}
	c.transport = newTransport(inner, c.cfg.Bind, advertise, c.metrics)
	c.members.updateSelf(func(m *Member) {
		m.GossipAddress = advertise
		if host, port, err := net.SplitHostPort(m.Address); err == nil && host == "" {
			m.Address = net.JoinHostPort(advertise.Addr().String(), port)
		}
	})
	return nil
}

// GossipAddress returns the address that this node announces. It is invalid before Listen.
func (c *Cluster) GossipAddress() netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.transport == nil {
		return netip.AddrPort{}
	}
	return c.transport.advertise
}

// bind returns the configured transport, or sockets on the configured address.
func bind(cfg *Config, log *gossipLog) (memberlist.NodeAwareTransport, error) {
	if t, ok := cfg.Transport.(memberlist.NodeAwareTransport); ok {
		return t, nil
	}
	if cfg.Transport != nil {
		return nodeAware{cfg.Transport}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	at, err := resolver(cfg.Resolve).one(ctx, cfg.Bind, 0)
	if err != nil {
		return nil, fmt.Errorf("bind the gossip to %s: %w", cfg.Bind, err)
	}
	host := at.Addr().String()
	if at.Addr().IsUnspecified() {
		host = "0.0.0.0" // memberlist does not recognize other names of all addresses
	}
	// The kernel chooses a free TCP port, but the same UDP port may be in use. Then try again.
	for range 10 {
		var t *memberlist.NetTransport
		t, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{host}, BindPort: int(at.Port()),
			Logger: slog.NewLogLogger(slogHandler{log}, slog.LevelDebug),
		})
		if err == nil {
			return t, nil
		}
		if at.Port() != 0 {
			break
		}
	}
	return nil, fmt.Errorf("%w: %s: %w", errAddressInUse, cfg.Bind, err)
}

var errUnspecified = errors.New("an address that means all addresses cannot be announced")

// advertisedAddress returns the address to announce to other nodes.
func advertisedAddress(cfg *Config, inner memberlist.Transport) (netip.AddrPort, error) {
	ip, port, err := inner.FinalAdvertiseAddr("", 0)
	if cfg.Advertise != "" {
		if sockets, ok := inner.(*memberlist.NetTransport); ok {
			port = sockets.GetAutoBindPort()
		}
		ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
		defer cancel()
		at, err := resolver(cfg.Resolve).one(ctx, cfg.Advertise, uint16(port))
		if err == nil && at.Addr().IsUnspecified() {
			err = errUnspecified
		}
		if err != nil {
			return at, fmt.Errorf("%w: %s: %w", ErrNoAdvertise, cfg.Advertise, err)
		}
		return at, nil
	}
	addr, ok := netip.AddrFromSlice(ip)
	if err != nil || !ok || addr.IsUnspecified() {
		return netip.AddrPort{}, errors.Join(ErrNoAdvertise, err)
	}
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), nil
}

// resolver looks up host names, as [Config.Resolve] does.
type resolver func(ctx context.Context, host string) ([]netip.Addr, error)

// one resolves host:port to one address, IPv4 if possible. It replaces port 0 by defaultPort.
func (r resolver) one(ctx context.Context, hostport string,
	defaultPort uint16) (netip.AddrPort, error) {
	all, err := r.all(ctx, hostport)
	if err != nil {
		return netip.AddrPort{}, err
	}
	at := all[max(0, slices.IndexFunc(all, func(a netip.AddrPort) bool { return a.Addr().Is4() }))]
	if at.Port() == 0 {
		at = netip.AddrPortFrom(at.Addr(), defaultPort)
	}
	return at, nil
}

// all resolves host:port to at least one address, or returns an error.
func (r resolver) all(ctx context.Context, hostport string) ([]netip.AddrPort, error) {
	host, service, err := net.SplitHostPort(hostport)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("port %.20q: %w", service, strconv.ErrSyntax)
	}
	addrs := []netip.Addr{netip.IPv4Unspecified()}
	if host != "" {
		if addrs, err = r.lookup(ctx, host); err != nil {
			return nil, err
		}
	}
	all := make([]netip.AddrPort, 0, len(addrs))
	for _, a := range addrs {
		all = append(all, netip.AddrPortFrom(a.Unmap(), uint16(port)))
	}
	return all, nil
}

var errNoAddress = errors.New("the name has no address")

func (r resolver) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	addrs, err := r(ctx, host)
	if err == nil && len(addrs) == 0 {
		err = errNoAddress
	}
	return addrs, err
}

// shutdownUnused shuts down a transport that memberlist does not read from. It discards packets and
// streams, because Shutdown waits until they are received.
func shutdownUnused(t memberlist.Transport) error {
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		for {
			select {
			case <-t.PacketCh():
			case conn := <-t.StreamCh():
				_ = conn.Close()
			case <-done:
				return
			}
		}
	})
	err := t.Shutdown()
	close(done)
	wg.Wait()
	return err
}
