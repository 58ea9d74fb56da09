package workload

import (
	"context"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/library"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// Service is an application whose users do not wait for each other, so a slow node does not lower
// its load. It needs an origin with a shape. It is safe for concurrent use.
type Service struct {
	reader  *reader        // only its methods without state
	library library.Client // nil without near caches
}

// NewService returns a service that calls random ready nodes, or uses the Go library with a near
// cache. The caller closes it.
func (r *Readers) NewService(near bool) (s *Service, err error) {
	const idleConnections = 256
	s = &Service{reader: &reader{
		Readers: r, protocol: history.Connect,
		http: r.Cluster.NewClient(&http.Transport{
			DisableCompression: true, MaxIdleConnsPerHost: idleConnections,
		}),
		options: []connect.ClientOption{connect.WithAcceptCompression("gzip", nil, nil)},
	}}
	if !near {
		return s, nil
	}
	cfg := r.libraryConfig(libraryTimeout)
	cfg.Nodes = r.Cluster.NodeURLs()
	s.reader.protocol = history.GoLibrary
	s.library, err = library.StartGo(cfg)
	return s, err
}

// Close closes the connections.
func (s *Service) Close() {
	s.reader.http.CloseIdleConnections()
	if s.library != nil {
		_ = s.library.Close() // the Go library cannot fail
	}
}

// Traffic is a stream of decisions.
type Traffic struct {
	PerSecond float64
	// Count is the number of decisions; 0 means no end.
	Count int
	// Tenant returns the tenant of the n-th decision.
	Tenant func(random *rand.Rand, n int) string
}

// Decide starts decisions on schedule until ctx ends, and waits for their answers. It leaves out
// those for which no node is ready.
func (s *Service) Decide(ctx context.Context, random *rand.Rand, t Traffic) {
	r := s.reader
	var calls sync.WaitGroup
	defer calls.Wait()
	begin, interval := r.Log.Now(), time.Duration(float64(time.Second)/t.PerSecond)
	for n := 0; t.Count == 0 || n < t.Count; n++ {
		if !testbed.Sleep(ctx, begin+time.Duration(n)*interval-r.Log.Now()) {
			return
		}
		ready := r.Cluster.Running()
		if len(ready) == 0 {
			continue
		}
		node := ready[random.IntN(len(ready))]
		status, d := r.Origin.RandomDecision(random, t.Tenant(random, n))
		calls.Go(func() { s.decide(context.WithoutCancel(ctx), node, status, d) })
	}
}

func (s *Service) decide(ctx context.Context, node *testbed.Node, status int32,
	d *history.Decision) {
	r := s.reader
	q := r.newRead(status, false)
	q.Sent, q.Node = r.Log.Now(), uint8(node.Number)
	ctx, cancel := context.WithTimeout(ctx, libraryTimeout)
	defer cancel()
	tenant := r.Log.ItemOf(&q).Tenant
	user, operation := r.Log.Entries[status].Key, r.Log.Entries[d.Cost].Key
	if s.library == nil {
		m := &tenantryv1.AuthorizeRequest{
			Tenant: tenant, UserId: user, Operation: operation,
			AcceptStale: durationpb.New(library.AcceptStale),
		}
		res := r.authorize(ctx, node, m, &q)
		r.setDecision(&q, d, res)
		r.Log.Append([]history.Read{q})
		return
	}
	c := &libraryCall{read: q, decision: d}
	c.Method, c.Args = "authorize", [3]string{tenant, operation, user}
	r.Log.Append([]history.Read{r.perform(ctx, s.library, c)})
}

// ReadBatch reads entries of one tenant with one call of BatchGet.
func (s *Service) ReadBatch(ctx context.Context, node *testbed.Node, entries []int32) {
	r := s.reader
	m, reads := new(tenantryv1.BatchGetRequest), make([]history.Read, len(entries))
	for i, entry := range entries {
		reads[i] = history.Read{
			Entry: entry, Protocol: history.Batch, MaxAge: history.NoMaxAge, Sent: r.Log.Now(),
			Node: uint8(node.Number),
		}
		m.Tenant, m.Items = r.Log.ItemOf(&reads[i]).Tenant, append(m.Items, r.item(&reads[i]))
	}
	res, err := tenantryv1connect.NewCacheServiceClient(r.http, node.URL, r.options...).
		BatchGet(ctx, m)
	r.setResults(reads, res, err)
	r.Log.Append(reads)
}
