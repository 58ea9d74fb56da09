package engine

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// metrics adds up the metrics of all nodes. The counters of a node restart at 0 with its process.
type metrics struct {
	last     map[string]map[string]float64 // by node
	increase map[string]float64            // of counters since the last call of take
}

// processStart is the metric that tells the processes of a node apart.
const processStart = "process_start_time_seconds"

// add adds the latest metrics of a node.
func (m *metrics) add(node string, values map[string]float64) {
	if m.last == nil {
		m.last, m.increase = make(map[string]map[string]float64), make(map[string]float64)
	}
	if values[processStart] != m.last[node][processStart] {
		delete(m.last, node)
	}
	for name, v := range values {
		if strings.Contains(name, "_total") {
			m.increase[name] += v - m.last[node][name]
		}
	}
	m.last[node] = values
}

// take returns the increases of counters since the last call, and the sums of other metrics.
func (m *metrics) take() map[string]float64 {
	all := m.increase
	m.increase = make(map[string]float64)
	for _, values := range m.last {
		for name, v := range values {
			if !strings.Contains(name, "_total") {
				all[name] += v
			}
		}
	}
	return all
}

// shown is a metric's name and unit in reports.
type shown struct {
	name  string
	scale float64
}

// shownMetrics returns the metrics that rows contain. Those with the same name add up.
func shownMetrics() map[string]shown {
	const handoffs, in = `tenantry_handoffs_total{outcome="%s"}`, `{direction="in"}`
	all := map[string]shown{
		"process_resident_memory_bytes":       {"resident MB", 1e-6},
		"go_memstats_heap_inuse_bytes":        {"heap MB", 1e-6},
		"go_goroutines":                       {"goroutines", 1},
		"process_open_fds":                    {"open files", 1},
		"process_cpu_seconds_total":           {"CPU s", 1},
		"tenantry_active_tenants":             {"active tenants", 1},
		"tenantry_entries":                    {"entries", 1},
		"tenantry_bytes":                      {"charged MB", 1e-6},
		"tenantry_audit_checked_total":        {"audited", 1},
		"tenantry_audit_lagging_total":        {"lagging", 1},
		"tenantry_audit_stale_total":          {"disagreed", 1},
		"tenantry_grace_answers_total":        {graceMetric, 1},
		sentGossip:                            {"gossip KB", 1e-3},
		refusedGossip:                         {"refused gossip", 1},
		"tenantry_refused_total":              {"refused", 1},
		"tenantry_handoff_entries_total" + in: {"entries taken", 1},
		"tenantry_handoff_bytes_total" + in:   {"MB taken", 1e-6},
		fmt.Sprintf(handoffs, "imported"):     {"tenants taken", 1},
		fmt.Sprintf(handoffs, "handed_over"):  {"handed over", 1},
	}
	for _, outcome := range []string{"doubted", "broken", "refused", "given_up"} {
		all[fmt.Sprintf(handoffs, outcome)] = shown{"failed handoffs", 1}
	}
	return all
}

// measure adds the metrics of all running nodes since the last call to a row, and the events and
// requests to the origin since the row began.
func (r *Run) measure(ctx context.Context, row *Row) error {
	running := make(map[string]bool)
	for _, n := range r.Cluster.Running() {
		values, err := n.Metrics(ctx)
		if err != nil {
			return err
		}
		r.metrics.add(n.Name, values)
		running[n.Name] = true
	}
	maps.DeleteFunc(r.metrics.last, func(n string, _ map[string]float64) bool { return !running[n] })
	values, now := r.metrics.take(), r.Log.Now()
	for metric, s := range shownMetrics() {
		row.Values[s.name] += values[metric] * s.scale
	}
	lists, items, balances := r.Origin.Requests(row.Begin, now)
	row.Set("origin lists", float64(lists))
	if len(r.Changed) > 0 {
		row.Set("changed lists", float64(r.Origin.Lists(r.Changed, row.Begin, now)))
	}
	row.Set("origin items", float64(items))
	row.Set("origin balances", float64(balances))
	row.Set("events", float64(r.publishedSince(row.Begin)))
	row.Set("lasted s", (row.End - row.Begin).Seconds())
	row.Set("measured s", (now - row.Begin).Seconds())
	return nil
}

// watchSubscribers checks several times a second that each tenant has a subscriber. The returned
// function stops it and adds the result to the row.
func (r *Run) watchSubscribers(ctx context.Context, row *Row) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	seen := subscribers{fewest: replicas, without: make(map[string]bool)}
	go func() {
		defer close(ended)
		for testbed.Sleep(ctx, settleInterval) {
			got, err := r.Cluster.Subscribers(ctx, r.tenantChannels())
			if err != nil {
				return // ctx ended, or the next step fails
			}
			seen.add(got)
		}
	}()
	return func() {
		cancel()
		<-ended
		row.Set("checks of subscribers", float64(seen.checks))
		row.Set("fewest subscribers", float64(seen.fewest))
		row.Set("without subscriber", float64(len(seen.without)))
	}
}

// subscribers summarizes the numbers of subscribers of some channels.
type subscribers struct {
	checks  int
	fewest  int64
	without map[string]bool // channels that had none at a time
}

func (s *subscribers) add(counts map[string]int64) {
	s.checks++
	for channel, n := range counts {
		if s.fewest = min(s.fewest, n); n == 0 {
			s.without[channel] = true
		}
	}
}

// stalls are the times when the machine did not run this process. It did not run the nodes either,
// so slow reads are not their fault.
type stalls []stall

// stall is a sleep that ended too late.
type stall struct {
	end  history.Time
	late time.Duration
}

const (
	stallInterval = 10 * time.Millisecond
	minStall      = 20 * time.Millisecond
	// maxStall is the longest stall that does not excuse a slow read.
	maxStall = 100 * time.Millisecond
)

// watch records stalls until ctx ends. They hold up the origin too, whose proxies are in this
// process.
func (s *stalls) watch(ctx context.Context, log *history.Log) {
	for last := log.Now(); testbed.Sleep(ctx, stallInterval); {
		now := log.Now()
		late := now - last - stallInterval
		if late > minStall {
			*s = append(*s, stall{now, late})
		}
		if late >= history.LongWait {
			log.OriginSlow(late)
		}
		last = now
	}
}

// excuse reports whether the machine stalled during a read. After a stall, a read may fail for as
// long again, because the nodes noticed that the origin, which is in this process, did not respond.
func (s *stalls) excuse(q *history.Read) bool {
	return s.longest(q.Sent, q.Done) >= maxStall ||
		!q.Answered() && slices.ContainsFunc(*s, func(one stall) bool {
			return one.late >= maxStall && one.end <= q.Sent && q.Sent <= one.end+one.late
		})
}

// longest returns the longest stall from one time to another.
func (s *stalls) longest(from, to history.Time) (longest time.Duration) {
	all := *s
	first := sort.Search(len(all), func(i int) bool { return all[i].end > from })
	for _, one := range all[first:] {
		if one.end-one.late > to {
			break
		}
		longest = max(longest, one.late)
	}
	return longest
}
