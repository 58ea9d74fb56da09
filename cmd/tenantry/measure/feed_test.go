package measure

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// pairConfig lets two nodes share no tenant, and makes them idle soon.
const pairConfig = `
ring: {replicas: 1}
origin: {max_lag: 0s}
coherence: {resync_per_second: 100000}
limits: {activations_per_second: 100000}
telemetry: {audit_per_second: 0}`

// BenchmarkIdleFeeds reports the cost of 10,000 followed tenants that do not change, beyond that of
// the active tenants. Two nodes own half of them each. Sessions follow them at their owners, and
// then at the other node. Each figure is the sum of both nodes.
func BenchmarkIdleFeeds(b *testing.B) {
	feeds := testsize.Choose(200, 10_000)
	for b.Loop() {
		r := nodetest.Rig{Origin: nodetest.StartOrigin(b, &settings{count: 1}), Config: pairConfig}
		p, owned := pair(r.StartCluster(b, 2)), [2][]string{}
		sessions := p.open(b)
		var tenants []string
		for i := range feeds {
			tenants = append(tenants, heapTenant(i))
		}
		readAll(b, sessions[0], tenants, false, func(tenant string, f *tenantryv1.Freshness) {
			hops := min(len(f.GetNode()), 1)
			owned[hops] = append(owned[hops], tenant)
		})
		sessions = p.reopen(b, sessions) // the second one has been silent
		without := p.idle(b, sessions)
		for hops, place := range []string{"owner", "elsewhere"} {
			for i, s := range sessions {
				readAll(b, s, owned[(i+hops)%2], true, func(string, *tenantryv1.Freshness) {})
			}
			with := p.idle(b, sessions)
			b.ReportMetric((with.bytes-without.bytes)/float64(feeds), place+"-B/feed")
			b.ReportMetric(with.goroutines-without.goroutines, place+"-goroutines")
			b.ReportMetric(100*(with.cores-without.cores), place+"-core-%")
			sessions = p.reopen(b, sessions)
		}
	}
	b.ReportMetric(0, "ns/op")
}

type (
	pair          [2]*nodetest.Process
	sessionStream = connect.BidiStreamForClientSimple[
		tenantryv1.SessionRequest, tenantryv1.SessionResponse]
	idleCost struct{ bytes, goroutines, cores float64 }
)

func (p pair) open(b *testing.B) (all []*sessionStream) {
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	for _, n := range p {
		s, err := tenantryv1connect.NewSessionServiceClient(&http.Client{Transport: tr}, n.URL).
			Session(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { s.CloseRequest(); s.CloseResponse(); tr.CloseIdleConnections() })
		all = append(all, s)
	}
	return all
}

// reopen ends sessions and their feeds, and returns new ones.
func (p pair) reopen(b *testing.B, sessions []*sessionStream) []*sessionStream {
	for i, s := range sessions {
		s.CloseRequest()
		nodetest.Until(b, "the feeds end", func() bool { return p[i].Metric("tenantry_feeds") == 0 })
	}
	return p.open(b)
}

// readAll reads an entry of each tenant, with keep until it may be kept.
func readAll(b *testing.B, s *sessionStream, tenants []string, keep bool,
	done func(tenant string, f *tenantryv1.Freshness)) {
	for some := range slices.Chunk(tenants, 500) {
		nodetest.Until(b, "all tenants answer", func() bool {
			req, item := new(tenantryv1.SessionRequest), benchBatchGet(0).Items[0]
			for i, tenant := range some {
				req.Reads = append(req.Reads,
					&tenantryv1.SessionRead{Id: uint64(i), Tenant: tenant, Item: item, Keep: keep})
			}
			some = nil
			for _, r := range exchange(b, s, req) {
				if tenant := req.Reads[r.Id].Tenant; r.Result.Error != nil || keep && r.KeepMs == 0 {
					some = append(some, tenant)
				} else {
					done(tenant, r.Result.Freshness)
				}
			}
			return len(some) == 0
		})
	}
}

// exchange sends a request with a ping, and returns its results.
func exchange(b *testing.B, s *sessionStream,
	req *tenantryv1.SessionRequest) (results []*tenantryv1.SessionResult) {
	req.Ping = 1
	s.Send(req)
	for ponged := false; !ponged || len(results) < len(req.Reads); {
		res, err := s.Receive()
		if err != nil {
			b.Fatal(err)
		}
		for _, e := range res.Events {
			if ponged = ponged || e.GetPong() != nil; e.GetResult() != nil {
				results = append(results, e.GetResult())
			} else if e.GetDrop() != nil {
				b.Fatalf("an idle feed has sent %v", e)
			}
		}
	}
	return results
}

// idle measures both nodes while the sessions only ping.
func (p pair) idle(b *testing.B, sessions []*sessionStream) (c idleCost) {
	ticker := time.NewTicker(250 * time.Millisecond)
	defer ticker.Stop()
	cores := func(pings int) float64 {
		cpu, begin := p[0].CPU()+p[1].CPU(), time.Now()
		for range pings {
			<-ticker.C
			for _, s := range sessions {
				exchange(b, s, new(tenantryv1.SessionRequest))
			}
		}
		return float64(p[0].CPU()+p[1].CPU()-cpu) / float64(time.Since(begin))
	}
	nodetest.Until(b, "the nodes have loaded all lists", func() bool { return cores(4) < 0.15 })
	for _, n := range p {
		c.bytes += n.Memory()
		c.goroutines += n.Goroutines()
	}
	c.cores = cores(testsize.Choose(2, 14))
	return c
}
