package peers

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/shard"
)

// Config configures [Peers]. Self and Epoch are required.
type Config struct {
	// Self is the name of this node.
	Self string
	// Epoch returns the epoch of this node's ring.
	Epoch func() uint64
	// Spelling returns the current spelling of this node. By default, it is unknown.
	Spelling func() Spelling
	// Secret is the peer secret of the cluster. By default, each node receives its own token.
	Secret string
	// TLS configures the calls of nodes whose URL begins with https. They need it.
	TLS *tls.Config
	// Transport carries the calls. The default uses pooled HTTP/1.1 connections.
	Transport http.RoundTripper
	// Dial opens the connections of the default transport. The default is a [net.Dialer].
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// MaxConcurrentCalls limits the concurrent calls to one node for reads from memory. A
	// further call starts only while the latest one is slow. The default is 4.
	MaxConcurrentCalls int
	// Logger is silent by default.
	Logger *slog.Logger
	// Registerer registers the metrics. By default, they are not registered.
	Registerer prometheus.Registerer
}

const (
	defaultConcurrentCalls = 4
	// peerIdleTimeout is the time after which an unused peer is removed.
	peerIdleTimeout = time.Minute
)

// Peers calls the other nodes.
type Peers struct {
	cfg             Config
	client          *http.Client
	streams         *http.Client      // for watches, which share connections
	cachedTransport http.RoundTripper // for calls that are answered from memory
	metrics         *metrics
	budget          hedgeBudget
	tasks           *tasks

	mu   sync.Mutex
	byID map[string]*peer // by the ID of the node
}

// New returns peers that are ready for use.
func New(cfg Config) *Peers {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Spelling == nil {
		cfg.Spelling = func() Spelling { return "" }
	}
	cfg.MaxConcurrentCalls = cmp.Or(cfg.MaxConcurrentCalls, defaultConcurrentCalls)
	p := &Peers{
		cfg: cfg, metrics: newMetrics(cfg.Registerer), tasks: newTasks(), byID: make(map[string]*peer),
	}
	if cfg.Transport != nil {
		p.client, p.cachedTransport = newClient(cfg.Transport), cfg.Transport
		p.streams = p.client
		return p
	}
	p.cachedTransport = newTransport(cfg)
	p.client = newClient(p.cachedTransport)
	p.streams = newClient(newStreamTransport(cfg))
	return p
}

// Run removes unused peers until ctx ends. Then it cancels all calls and waits for them.
func (p *Peers) Run(ctx context.Context) error {
	ticker := time.NewTicker(peerIdleTimeout)
	defer ticker.Stop()
	for {
		select {
		case now := <-ticker.C:
			p.removeIdle(now)
		case <-ctx.Done():
			p.close()
			return nil
		}
	}
}

func (p *Peers) close() {
	p.tasks.close()
	p.client.CloseIdleConnections()
	p.streams.CloseIdleConnections()
}

// peer returns the peer for a node. A peer has fixed headers, so a new spelling needs a new one.
func (p *Peers) peer(node *shard.Peer) *peer {
	spelling := p.cfg.Spelling()
	p.mu.Lock()
	defer p.mu.Unlock()
	to := p.byID[node.ID]
	if to == nil || to.spelling != spelling {
		to = newPeer(p, *node, spelling)
		p.byID[node.ID] = to
	}
	to.lastUsed = time.Now()
	return to
}

func (p *Peers) removeIdle(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, to := range p.byID {
		if now.Sub(to.lastUsed) >= peerIdleTimeout {
			delete(p.byID, id)
		}
	}
}

// contains reports whether a peer is still in use.
func (p *Peers) contains(to *peer) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byID[to.node.ID] == to
}

// Cluster returns a client that forwards operators' calls to a node.
func (p *Peers) Cluster(to shard.Peer) tenantryv1connect.ClusterServiceClient {
	return tenantryv1connect.NewClusterServiceClient(p.client, to.URL, p.clientOptions(&to)...)
}
