package engine

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const sampleInterval = 2 * time.Second

// samples follows some counters of the nodes during a run.
type samples struct {
	hotDecisions, hotReads, requests counter             // only for watch, until it has returned
	congestions                      map[int]*congestion // likewise, by the index of the node
	start                            coldStart           // likewise
	queues                           queues              // likewise

	mu        sync.Mutex
	intervals []originLoad
}

// originLoad is the rate of all nodes' requests to the origin between two samples.
type originLoad struct {
	begin, end history.Time
	perSecond  float64
}

// warmTime is the time until clients have read every tenant once.
const warmTime = 10 * time.Second

// coldStart finds the time from which reads should come from memory. On a full machine, nodes still
// load their first tenants after warmTime.
type coldStart struct {
	loadsUntil history.Time
	isOver     bool
}

func (c *coldStart) add(now history.Time, loading float64) {
	switch {
	case c.isOver:
	case loading > 0:
		c.loadsUntil = now + sampleInterval
	default:
		c.isOver = now >= warmTime
	}
}

func (c *coldStart) end() history.Time { return max(warmTime, c.loadsUntil) }

// watch reads the metrics of each node now and then, until ctx ends.
func (s *samples) watch(ctx context.Context, cluster *testbed.Cluster, log *history.Log) {
	s.congestions = make(map[int]*congestion)
	wasComplete := s.read(ctx, cluster, log)
	begin := log.Now()
	for testbed.Sleep(ctx, sampleInterval) {
		before := s.requests.sum
		isComplete := s.read(ctx, cluster, log)
		end := log.Now()
		if wasComplete && isComplete {
			s.add(originLoad{begin, end, (s.requests.sum - before) / (end - begin).Seconds()})
		}
		wasComplete = isComplete
		begin = end
	}
}

// read reports whether all running nodes have answered. One may be frozen.
func (s *samples) read(ctx context.Context, cluster *testbed.Cluster,
	log *history.Log) (isComplete bool) {
	isComplete = true
	var loading float64
	for _, n := range cluster.Running() {
		asking, cancel := context.WithTimeout(ctx, sampleInterval)
		values, err := n.Metrics(asking)
		cancel()
		if err != nil {
			isComplete = false
			continue
		}
		loading += values["tenantry_loading_tenants"]
		s.hotDecisions.add(n.Name, values["tenantry_hot_decisions_total"])
		s.hotReads.add(n.Name, values["tenantry_hot_reads_total"])
		s.requests.add(n.Name, values["tenantry_origin_requests_total"])
		s.queues.add(log, n.Name, values)
		if s.congestions[n.Number] == nil {
			s.congestions[n.Number] = new(congestion)
		}
		s.congestions[n.Number].add(log.Now(), values)
	}
	s.start.add(log.Now(), loading)
	return isComplete
}

func (s *samples) add(l originLoad) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.intervals = append(s.intervals, l)
}

// loads returns the intervals so far, the oldest first.
func (s *samples) loads() []originLoad {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.intervals)
}

// queues finds the reads that ran out of time or room within a node. No proxy sees them, and the
// node treats them as failures of the origin.
type queues struct {
	failed  counter
	sampled map[string]history.Time // by node
}

func (q *queues) add(log *history.Log, node string, metrics map[string]float64) {
	if q.sampled == nil {
		q.sampled = make(map[string]history.Time)
	}
	total := 0.0
	for name, n := range metrics {
		isOwn := strings.Contains(name, `outcome="not_sent"`) || strings.Contains(name, `outcome="cpu"`)
		if isOwn && strings.HasPrefix(name, "tenantry_origin_requests_total{") {
			total += n
		}
	}
	before, now := q.failed.sum, log.Now()
	q.failed.add(node, total)
	if q.failed.sum > before {
		log.OriginSlow(now - q.sampled[node])
	}
	q.sampled[node] = now
}

// counter adds up a counter of the nodes, also of the processes that a fault has ended.
type counter struct {
	last map[string]float64 // by node
	sum  float64
}

func (c *counter) add(node string, total float64) {
	if c.last == nil {
		c.last = make(map[string]float64)
	}
	if total < c.last[node] { // a new process
		c.last[node] = 0
	}
	c.sum += total - c.last[node]
	c.last[node] = total
}
