package measure

import (
	"context"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// A yardstick is a process of its own, so that it has its own CPU time and memory. The process runs
// this test binary with these variables.
const (
	yardstickVar = "YARDSTICK"       // connect, forward, decide, stream, or nothing
	listenVar    = "YARDSTICK_RPC"   // host:port
	adminVar     = "YARDSTICK_ADMIN" // host:port, for profiles
	nextVar      = "YARDSTICK_NEXT"  // URL of the server whose answers it copies or forwards
)

// startYardstick starts a bare server, with the GOGC of a node that has a small heap.
func startYardstick(b *testing.B, name string, env ...string) *nodetest.Process {
	b.Helper()
	rpc, admin := nodetest.FreeAddress(b), nodetest.FreeAddress(b)
	p := nodetest.Spawn(b, append(env, "GOGC=400", yardstickVar+"="+name, listenVar+"="+rpc,
		adminVar+"="+admin), os.Args[0])
	p.URL, p.Admin = "http://"+rpc, "http://"+admin
	nodetest.Until(b, "the yardstick serves", func() bool {
		return nodetest.Answers(p.Admin + "/debug/pprof/")
	})
	return p
}

func serveYardstick(name string) error {
	var h http.Handler = http.HandlerFunc(bareStream)
	switch name {
	case "connect":
		_, h = tenantryv1connect.NewCacheServiceHandler(newBareHandler(os.Getenv(nextVar)))
	case "forward":
		_, h = tenantryv1connect.NewCacheServiceHandler(newBareForwarder(os.Getenv(nextVar)))
	case "decide":
		h = bareDecisions()
	case "nothing":
		h = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	}
	l, err := net.Listen("tcp", os.Getenv(listenVar))
	if err != nil {
		return err
	}
	go func() { panic(http.Serve(l, h)) }()
	return http.ListenAndServe(os.Getenv(adminVar), http.HandlerFunc(pprof.Index))
}

// bareHandler returns responses that it has copied from a node.
type bareHandler struct {
	tenantryv1connect.UnimplementedCacheServiceHandler
	gets, results sync.Map
}

func newBareHandler(url string) *bareHandler {
	c := tenantryv1connect.NewCacheServiceClient(new(http.Client), url)
	h := new(bareHandler)
	for i := range benchKeys {
		res, err := c.Get(context.Background(), benchGet(i))
		if err != nil {
			panic(err)
		}
		h.gets.Store(benchKey(i), res)
		f := proto.CloneOf(res.GetFreshness())
		f.Node, f.Epoch = "", 0 // the batch has them once
		h.results.Store(benchKey(i), &tenantryv1.BatchGetResult{Value: res.GetValue(), Freshness: f})
	}
	return h
}

func (h *bareHandler) Get(
	_ context.Context, req *tenantryv1.GetRequest,
) (*tenantryv1.GetResponse, error) {
	v, ok := h.gets.Load(req.GetKey())
	if !ok {
		return nil, connect.NewError(connect.CodeNotFound, nil)
	}
	return v.(*tenantryv1.GetResponse), nil
}

func (h *bareHandler) BatchGet(
	_ context.Context, req *tenantryv1.BatchGetRequest,
) (*tenantryv1.BatchGetResponse, error) {
	results := make([]*tenantryv1.BatchGetResult, len(req.GetItems()))
	for i, item := range req.GetItems() {
		v, _ := h.results.Load(item.GetKey())
		results[i] = v.(*tenantryv1.BatchGetResult)
	}
	return &tenantryv1.BatchGetResponse{Node: "node-0", Results: results}, nil
}

// side is a node or its yardstick.
type side struct {
	call   func(i int) error
	cpu    func() time.Duration // CPU time of the server so far; nil: not measured
	rounds []round
}

type round struct {
	wall, cpu   time.Duration
	calls, keys int
}

func cpuPerCall(r round) float64    { return r.cpu.Seconds() * 1e6 / float64(r.calls) }
func keysPerSecond(r round) float64 { return float64(r.keys) / r.wall.Seconds() }

// duel measures two sides in turn, with several concurrent callers.
type duel struct {
	callers, calls, keys int // keys per call
	ours, yardstick      side
}

func (d *duel) run(b *testing.B) { d.interleave(b, &d.ours, &d.yardstick) }

// interleave measures a round of each side in each iteration, forward and backward in turn.
func (d *duel) interleave(b *testing.B, sides ...*side) {
	for _, s := range sides {
		d.round(b, s) // warm up
		s.rounds = nil
	}
	for b.Loop() {
		for _, s := range sides {
			d.round(b, s)
		}
		slices.Reverse(sides)
	}
	b.ReportMetric(0, "ns/op")
}

func (d *duel) round(b *testing.B, s *side) {
	r := round{calls: d.calls, keys: d.calls * d.keys}
	var used time.Duration
	if s.cpu != nil {
		used = s.cpu()
	}
	start := time.Now()
	var calling sync.WaitGroup
	for w := range d.callers {
		calling.Go(func() {
			for i := w; i < d.calls; i += d.callers {
				if err := s.call(i); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	calling.Wait()
	r.wall = time.Since(start)
	if s.cpu != nil {
		r.cpu = s.cpu() - used
	}
	s.rounds = append(s.rounds, r)
}

// report reports the medians of a metric for both sides, and of their ratio in each round.
func (d *duel) report(b *testing.B, unit string, metric func(round) float64) {
	var ours, yardstick, ratio []float64
	for i := range d.ours.rounds {
		o, y := metric(d.ours.rounds[i]), metric(d.yardstick.rounds[i])
		ours, yardstick, ratio = append(ours, o), append(yardstick, y), append(ratio, o/y)
	}
	reportPair(b, unit, median(ours), median(yardstick), median(ratio))
}

// entrant is a side of a comparison with more than two.
type entrant struct {
	name      string
	side      side
	questions int // in a call
}

// compare reports the median CPU time of each entrant for a question, as NAME-cpu-µs.
func (d *duel) compare(b *testing.B, entrants []entrant) {
	var sides []*side
	for i := range entrants {
		sides = append(sides, &entrants[i].side)
	}
	d.interleave(b, sides...)
	for _, e := range entrants {
		var times []float64
		for _, r := range e.side.rounds {
			times = append(times, cpuPerCall(r)/float64(e.questions))
		}
		b.ReportMetric(median(times), e.name+"-cpu-µs")
	}
}

func median(all []float64) float64 {
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

// reportPair reports a metric of both sides under the names that "make bench" expects.
func reportPair(b *testing.B, unit string, ours, yardstick, ratio float64) {
	b.ReportMetric(ours, "ours-"+unit)
	b.ReportMetric(yardstick, "yardstick-"+unit)
	b.ReportMetric(ratio, "ratio-"+unit)
}
