package node

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

// network carries all traffic of a simulated cluster.
type network struct {
	*clustertest.Network

	listeners sync.Map // the open ones, by address
	// dns replaces the resolver that nodes test, unless it is nil.
	dns atomic.Pointer[func(context.Context) error]
}

func (n *network) lookUp(ctx context.Context, host string) ([]string, error) {
	if answer := n.dns.Load(); answer != nil {
		return nil, (*answer)(ctx)
	}
	return []string{host}, nil
}

// host is a machine in a network.
type host struct {
	network *network
	ip      string
	ports   []*clustertest.Transport // the first one has all outgoing connections
	// onClose is called before a listener closes.
	onClose func(address string)
	crashed chan struct{}
	crash   func()

	mu    sync.Mutex
	dials map[string]int // by address
}

func (n *network) newHost(ip string) *host {
	h := &host{network: n, ip: ip, onClose: func(string) {}, crashed: make(chan struct{})}
	h.dials = make(map[string]int)
	h.bind(ip + ":50000")
	h.crash = sync.OnceFunc(func() {
		for _, port := range h.ports {
			port.Crash()
		}
		close(h.crashed)
	})
	return h
}

func (h *host) bind(address string) *clustertest.Transport {
	port := h.network.NewTransport(address)
	h.ports = append(h.ports, port)
	return port
}

func (h *host) dial(ctx context.Context, _, address string) (net.Conn, error) {
	if _, ok := h.network.listeners.Load(address); !ok {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	h.mu.Lock()
	h.dials[address]++
	h.mu.Unlock()
	timeout := time.Minute
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	return h.ports[0].DialTimeout(address, timeout)
}

func (h *host) dialsTo(address string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.dials[address]
}

func (h *host) listen(address string) net.Listener {
	l := &listener{host: h, port: h.bind(address), closed: make(chan struct{})}
	h.network.listeners.Store(address, l)
	return l
}

// environment returns the environment of a node on this host.
func (h *host) environment() Environment {
	return Environment{
		Listen: func(_, address string) (net.Listener, error) { return h.listen(address), nil },
		Gossip: h.bind(h.ip + ":7946"), Dial: h.dial, LookupHost: h.network.lookUp,
	}
}

// Isolated returns an environment in memory, in which a node reaches nobody.
func Isolated() Environment {
	n := &network{Network: clustertest.NewNetwork()}
	return n.newHost("127.0.0.1").environment()
}

// listener fails when its host crashes. That ends a node without a handoff.
type listener struct {
	host   *host
	port   *clustertest.Transport
	once   sync.Once
	closed chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.port.StreamCh():
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-l.host.crashed:
		return nil, syscall.ENETDOWN
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		l.host.onClose(l.port.Addr())
		l.host.network.listeners.CompareAndDelete(l.port.Addr(), l)
		close(l.closed)
	})
	return nil
}

func (l *listener) Addr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(l.port.Addr()))
}
