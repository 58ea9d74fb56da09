package engine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// newTestRun returns a run without a cluster.
func newTestRun(sc Scenario) *Run {
	s := Settings{Load: Load{Tenants: 2, Items: 3, TTL: time.Minute, MaxStale: time.Second}}
	s.Nodes, s.Bound = 2, 4*time.Second
	return newRun(&sc, s, 0, 1)
}

// read returns an answered read of the first entry, which is critical.
func read(sent, done time.Duration) history.Read {
	return history.Read{
		Sent: sent, Done: done, MaxAge: history.NoMaxAge, Number: 1, Protocol: history.Connect,
		State: history.Fresh, Source: history.SourceMemory, Age: time.Hour,
	}
}

func addStep(r *Run, name string, begin, end time.Duration) *Row {
	row := newRow(name)
	row.Begin, row.End = begin, end
	r.rows = append(r.rows, row)
	return row
}

// The event of the first commit is late, so the origin contradicts it.
func TestDecisionInDisputeIsNotTimed(t *testing.T) {
	for isLate, want := range map[bool]float64{false: 2, true: 0} {
		r := newTestRun(Scenario{})
		addStep(r, "kill", time.Nanosecond, time.Minute)
		q := read(time.Second, 3*time.Second)
		q.Decision = r.Log.AddDecision(new(history.Decision))
		if isLate {
			item := r.Log.Entries[q.Entry].Item
			r.Origin.Commit(item, false)
			r.Log.PublishStarted(item, history.Event{Commit: 0, Sets: true})
			r.Log.PublishAcked(item, history.Event{Commit: 0, Sets: true})
		}
		r.Log.Append([]history.Read{q})
		if got := newReport([]*Run{r}).Rows[0].Values["slowest s"]; got != want {
			t.Errorf("late event %v: the slowest took %v s, want %v", isLate, got, want)
		}
	}
}

func TestStepsCountTheirReads(t *testing.T) {
	r := newTestRun(Scenario{})
	addStep(r, "start", time.Second, 2*time.Second)
	drain := addStep(r, "drain", 10*time.Second, 12*time.Second)
	drain.settled = 13 * time.Second
	r.Log.NodeDrained(1, 12*time.Second)
	failed := func(sent, done time.Duration, result history.Result) history.Read {
		q := read(sent, done)
		q.Node, q.Result, q.State = 1, result, history.NoState
		return q
	}
	const ms = time.Millisecond
	r.Log.Append([]history.Read{
		read(5*time.Second, 5*time.Second+100*ms),
		read(11*time.Second, 11*time.Second+200*ms),
		failed(11*time.Second, 12*time.Second+500*ms, history.Timeout), // it still had to answer
		failed(12*time.Second+500*ms, 12*time.Second+500*ms, history.Unreachable),
		read(13*time.Second+100*ms, 13*time.Second+200*ms), // too late for the percentiles
	})
	res := newReport([]*Run{r})
	v := res.Rows[1].Values
	var got []float64
	for _, name := range []string{
		"reads", "failed", "errors", "node was down", "slowest s", "p50 ms",
	} {
		got = append(got, v[name])
	}
	if diff := cmp.Diff([]float64{4, 2, 1, 1, 1.5, 1500}, got); diff != "" {
		t.Errorf("reads, failed, errors, node was down, slowest, p50 (-want +got):\n%s", diff)
	}
	if res.Rows[0].Values["reads"] != 1 || len(res.Unanswered) != 1 {
		t.Errorf("start: %v; unanswered: %q", res.Rows[0].Values, res.Unanswered)
	}
}

// Reads of copies have a column of their own, so that they hide no other reads.
func TestCopiesCountApart(t *testing.T) {
	r := newTestRun(Scenario{Checks: []Check{ReadCopies}})
	r.Copies = 1
	addStep(r, "start", time.Nanosecond, 0)
	for _, p := range history.NearCaches() {
		q := read(time.Second, time.Second)
		q.Protocol, q.Copies = p, 1000
		r.Log.Append([]history.Read{q})
	}
	res := newReport([]*Run{r})
	v := res.Rows[0].Values
	if v["reads"] != 0 || v["copies"] != 4000 || res.Copies["rueidis"] != 1000 || len(res.Missed) > 0 {
		t.Errorf("%v, %v, missed %q", v, res.Copies, res.Missed)
	}
	v["copies in go-redis"] = 99
	if missed := ReadCopies(r, res.Rows[0]); !strings.Contains(missed, "go-redis") {
		t.Errorf("missed %q", missed)
	}
}

func TestAwaitCopiesWaitsForEachNearCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestRun(Scenario{})
		go func() {
			for _, p := range history.NearCaches() {
				time.Sleep(10 * time.Second)
				r.Log.Append([]history.Read{{Protocol: p, Copies: leastCopies}})
			}
		}()
		begin := time.Now()
		r.awaitCopies(t.Context())
		want := time.Duration(len(history.NearCaches())) * 10 * time.Second
		if took := time.Since(begin); took < want || took > want+checkInterval {
			t.Errorf("it waited for %s, want %s", took, want)
		}
	})
}

func TestStalledReadsAreNotJudged(t *testing.T) {
	r := newTestRun(Scenario{})
	addStep(r, "start", time.Nanosecond, 0)
	r.stalls = stalls{{2 * time.Second, 200 * time.Millisecond}}
	q := read(time.Second, 3*time.Second)
	q.Result = history.Timeout
	r.Log.Append([]history.Read{q})
	if v := newReport([]*Run{r}).Rows[0].Values; v["machine stalled"] != 1 || v["errors"] != 0 {
		t.Error(v)
	}
}

func TestOnlyTheCutReplicaMayFail(t *testing.T) {
	for _, c := range []struct {
		name, redis string
		node        uint8
		protocol    history.Protocol
		want        bool
	}{
		{"that replica", testbed.NoRedis, 1, history.Connect, true},
		{"another replica", testbed.NoRedis, 0, history.Connect, false},
		{"through the balancer", testbed.NoRedis, 0, history.GoLibrary, true},
		{"that node of a cluster", testbed.Standalone, 1, history.Connect, false},
	} {
		r := summary{newTestRun(Scenario{})}
		r.Redis = c.redis
		r.faults = []history.Fault{{Node: "n2", Origin: true, End: time.Minute}}
		q := read(time.Second, time.Second)
		q.Node = c.node
		q.Protocol = c.protocol
		if got := r.originFailed(&q); got != c.want {
			t.Errorf("%s: excused is %t, want %t", c.name, got, c.want)
		}
	}
}

func TestCutOffNodeExcusesNothingThatAnotherKnows(t *testing.T) {
	stale := func(q *history.Read) { q.State = history.Stale }
	inGrace := func(q *history.Read) { q.State = history.Provisional }
	failed := func(q *history.Read) { q.Result = history.Unavailable }
	bare := func(q *history.Read) { q.State = history.NoState }
	for _, c := range []struct {
		name, redis, node string
		change            func(*history.Read)
		wantErrors        float64
	}{
		{"a stale owner", testbed.Standalone, "n1", stale, 1},
		{"an owner's grace", testbed.Standalone, "n1", inGrace, 1},
		{"a reply of GET", testbed.Standalone, "n1", bare, 0},
		{"all owners", testbed.Standalone, "", stale, 0},
		{"a stale replica", testbed.NoRedis, "n1", stale, 1},
		{"a failing replica", testbed.NoRedis, "n1", failed, 1},
		{"a replica's grace", testbed.NoRedis, "n1", inGrace, 0},
	} {
		r := summary{newTestRun(Scenario{})}
		r.Redis = c.redis
		r.OriginType = testbed.Postgres
		r.faults = []history.Fault{{Node: c.node, Origin: true, End: time.Minute}}
		q := read(time.Second, time.Second)
		q.Protocol = history.GoLibrary
		q.KnowsReplicas = true
		c.change(&q)
		row := newRow("")
		r.judge(row, &q)
		if got := row.Values["errors"]; got != c.wantErrors {
			t.Errorf("%s: %v errors, want %v", c.name, got, c.wantErrors)
		}
	}
}

func TestOriginFaultsExcuseFailures(t *testing.T) {
	r := newTestRun(Scenario{})
	r.faults = []history.Fault{
		{Type: "origin-500", Origin: true, Start: 10 * time.Second, End: 12 * time.Second},
		{Type: "bus-cut", Start: 30 * time.Second, End: 31 * time.Second},
	}
	for seconds, want := range map[int]bool{9: false, 11: true, 21: true, 23: false, 30: false} {
		at := time.Duration(seconds) * time.Second
		q := read(at, at)
		if got := (&summary{r}).originFailed(&q); got != want {
			t.Errorf("at %v: %v, want %v", at, got, want)
		}
	}
}

func TestReadsBelongToTheActiveFault(t *testing.T) {
	r := newTestRun(Scenario{})
	r.faults = []history.Fault{
		{Type: "bus-cut", Start: 10 * time.Second, End: 12 * time.Second},
		{Type: "node-kill", Start: 40 * time.Second, End: 45 * time.Second},
		{Type: "flood", Start: 44 * time.Second, End: 46 * time.Second},
	}
	for seconds, want := range map[int]string{
		5: noFault, 11: "bus-cut", 13: soonAfterFault, 20: laterAfterFault, 23: noFault,
		41: "node-kill", 44: severalFaults, 46: "flood", 47: soonAfterFault,
	} {
		at := time.Duration(seconds) * time.Second
		q := read(at, at)
		if got := ByFault(r, &q).Name; got != want {
			t.Errorf("at %v: %s, want %s", at, got, want)
		}
	}
}

func TestOverlappingFaults(t *testing.T) { synctest.Test(t, testOverlappingFaults) }

func testOverlappingFaults(t *testing.T) {
	r := newTestRun(Scenario{Place: ByFault, Checks: []Check{FreshFromMemory}})
	r.Overlap = true
	for _, name := range []string{"origin-cut-one", "peer-cut", "never"} {
		r.row(name)
	}
	failed := func() history.Read {
		q := read(r.Log.Now(), r.Log.Now())
		q.Result, q.State = history.Unavailable, history.NoState
		return q
	}
	r.Log.Begin(history.Fault{Type: "origin-cut-one", Node: "n1", Origin: true})
	withPeers := failed()
	time.Sleep(time.Millisecond)
	r.Log.Begin(history.Fault{Type: "peer-cut", Peers: true})
	r.Log.Append([]history.Read{withPeers, failed(), read(r.Log.Now(), r.Log.Now())})

	res := newReport([]*Run{r})
	if alone := res.Rows[0].Values["errors"]; alone != 1 || r.sum("errors") != 1 {
		t.Errorf("%v errors, and %v with peers, want only that one", r.sum("errors"), alone)
	}
	if diff := cmp.Diff([]string{"never: 0 reads were answered, want 1"}, res.Missed); diff != "" {
		t.Error(diff)
	}
}

func TestTooFewFreshReads(t *testing.T) {
	for _, c := range []struct {
		name           string
		reads, fresh   float64
		least          float64
		passes         bool
		criticalFactor float64
	}{
		{noFault, 2000, 99.9, 99.9, true, 1}, {noFault, 2000, 99.8, 99.9, false, 1},
		{noFault, 2000, 99.9, 99.9, false, 0.1}, {noFault, 10, 0, 0, true, 1},
		{laterAfterFault, 2000, 99, 99.9, true, 1}, {laterAfterFault, 2000, 98.9, 99.9, false, 1},
		{"bus-cut", 2000, 0, 99.9, true, 1}, {"bus-cut", 999, 0, 99.9, false, 1},
		{"bus-cut", 1, 0, 0, true, 1}, {"bus-cut", 0, 0, 0, false, 1},
		{soonAfterFault, 0, 0, 99.9, true, 1},
	} {
		r, row := newTestRun(Scenario{}), newRow(c.name)
		r.Fresh = c.least
		row.Set("reads", c.reads)
		row.Set("critical", c.reads*c.criticalFactor)
		row.Set(fromMemory, c.fresh)
		if missed := FreshFromMemory(r, row); (missed == "") != c.passes {
			t.Errorf("%+v: %q", c, missed)
		}
	}
}

func TestEnoughToJudge(t *testing.T) {
	for name, c := range map[string]struct {
		last   func(*history.Read)
		passes bool
	}{
		"from memory":     {func(*history.Read) {}, true},
		"from the origin": {func(q *history.Read) { q.Source = history.SourceOrigin }, false},
		"stale":           {func(q *history.Read) { q.State = history.Stale }, false},
	} {
		r := newTestRun(Scenario{Place: ByFault, Checks: []Check{EnoughToJudge}})
		r.OnlyPromise = true
		reads := slices.Repeat([]history.Read{read(time.Second, time.Second)}, 1000)
		c.last(&reads[999])
		r.Log.Append(reads)
		if res := newReport([]*Run{r}); res.Passed() != c.passes {
			t.Errorf("the last of 1,000 answers is %s: missed %q", name, res.Missed)
		}
	}
}

// steady returns the result of Steady for measurements.
func steady(n int, slack float64, at func(int) int) string {
	r := newTestRun(Scenario{})
	for i := range n {
		addStep(r, fmt.Sprint(i), 1, 2).Set("MB", float64(at(i)))
	}
	return Steady("MB", slack)(r, r.rows[n-1])
}

func TestSteadyNodes(t *testing.T) {
	for name, missed := range map[string]string{
		"constant":           steady(120, 0, func(int) int { return 100 }),
		"warms up":           steady(120, 0, func(i int) int { return min(i, 40) }),
		"garbage collection": steady(120, 0, func(i int) int { return 100 + i%7*20 }),
		"a peak at the end":  steady(120, 0, func(i int) int { return 100 + i/110*50 }),
		"5 % more":           steady(120, 0, func(i int) int { return 100 + i/80*5 }),
		"within the slack":   steady(120, 20, func(i int) int { return 200 + i/80*30 }),
	} {
		if missed != "" {
			t.Errorf("%s: %s", name, missed)
		}
	}
}

func TestGrowingNodes(t *testing.T) {
	for name, missed := range map[string]string{
		"always":           steady(120, 0, func(i int) int { return 100 + i }),
		"slowly":           steady(120, 0, func(i int) int { return 200 + i/2 }),
		"late":             steady(120, 0, func(i int) int { return 100 + max(0, i-80) }),
		"6 % more":         steady(120, 0, func(i int) int { return 100 + i/80*6 }),
		"beyond the slack": steady(120, 20, func(i int) int { return 200 + i/80*31 }),
		"unknown":          steady(8, 0, func(int) int { return 100 }),
	} {
		if missed == "" {
			t.Errorf("%s: no growth found", name)
		}
	}
}

// The machine stalled from 1 s to 1.3 s, and from 5 s to 5.05 s.
func TestStalls(t *testing.T) {
	const ms = time.Millisecond
	s := stalls{{1300 * ms, 300 * ms}, {5050 * ms, 50 * ms}}
	for _, c := range []struct {
		from, to, longest time.Duration
		excused           bool
	}{
		{0, 900 * ms, 0, false}, {0, 1100 * ms, 300 * ms, true}, {1200 * ms, 2000 * ms, 300 * ms, true},
		{1400 * ms, 4000 * ms, 0, false}, {4000 * ms, 6000 * ms, 50 * ms, false},
		{0, 9000 * ms, 300 * ms, true}, {6000 * ms, 9000 * ms, 0, false},
	} {
		if got := s.longest(c.from, c.to); got != c.longest {
			t.Errorf("%v to %v: stalled for %v, want %v", c.from, c.to, got, c.longest)
		}
		if got := s.excuse(&history.Read{Sent: c.from, Done: c.to}); got != c.excused {
			t.Errorf("%v to %v: excused is %v, want %v", c.from, c.to, got, c.excused)
		}
	}
	for sent, want := range map[time.Duration]bool{1500 * ms: true, 1700 * ms: false} {
		failed := &history.Read{Sent: sent, Done: sent + ms, Result: history.Unavailable}
		if s.excuse(failed) != want {
			t.Errorf("a read that failed at %v: excused is %v, want %v", sent, !want, want)
		}
	}
}

func TestPercentile(t *testing.T) {
	hundred := make([]float64, 100)
	for i := range hundred {
		hundred[i] = float64(i + 1)
	}
	for _, c := range []struct {
		sorted     []float64
		part, want float64
	}{
		{nil, .99, 0}, {[]float64{7}, .99, 7}, {hundred, .5, 51}, {hundred, .99, 100},
		{hundred[:10], 1, 10},
	} {
		if got := percentile(c.sorted, c.part); got != c.want {
			t.Errorf("%v of %d values: %v, want %v", c.part, len(c.sorted), got, c.want)
		}
	}
}

// Counters restart at 0 with each process.
func TestMetricsOfRestartedNodes(t *testing.T) {
	const events, tenants = `events_total{topic="a"}`, "tenants"
	var m metrics
	m.add("n1", map[string]float64{events: 10, tenants: 5})
	m.take()
	m.add("n2", map[string]float64{events: 3, tenants: 1})
	m.add("n1", map[string]float64{events: 12, tenants: 3})
	m.add("n1", map[string]float64{events: 15, tenants: 0})
	m.add("n1", map[string]float64{events: 4, tenants: 2, processStart: 60})
	want := map[string]float64{events: 3 + 5 + 4, tenants: 3, processStart: 60}
	if diff := cmp.Diff(want, m.take()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestSubscribers(t *testing.T) {
	s := subscribers{fewest: replicas, without: make(map[string]bool)}
	for _, counts := range []map[string]int64{
		{"a": 2, "b": 2}, {"a": 2, "b": 1}, {"a": 3, "b": 0}, {"a": 2, "b": 2},
	} {
		s.add(counts)
	}
	if s.checks != 4 || s.fewest != 0 || len(s.without) != 1 || !s.without["b"] {
		t.Errorf("%+v", s)
	}
}

// recovering returns a recovery from a fault from 1 s to 3 s. The node notices it at 1.2 s, and has
// no doubts from 5 s on.
func recovering() *recovery {
	c := &recovery{begin: time.Second, end: 3 * time.Second}
	for at := history.Time(0); at <= 6*time.Second; at += 100 * time.Millisecond {
		s := sample{at: at, doubts: 2}
		if at >= 1200*time.Millisecond {
			if s.doubts = 3; at < 5*time.Second {
				s.doubtful = 7
			}
		}
		c.samples = append(c.samples, s)
	}
	return c
}

func TestRecovery(t *testing.T) {
	c := recovering()
	if got, want := c.noticed(), 1200*time.Millisecond; got != want {
		t.Errorf("noticed at %v, want %v", got, want)
	}
	if got, want := c.settled(), 5*time.Second; got != want {
		t.Errorf("settled at %v, want %v", got, want)
	}
	for n := 2; n <= len(c.samples); n++ {
		part := *c
		part.samples = c.samples[:n]
		at := part.samples[n-1].at
		if got, want := part.recovered(time.Second), at >= 6*time.Second; got != want {
			t.Errorf("at %v: recovered is %v, want %v", at, got, want)
		}
	}
	if c.end = 0; c.recovered(time.Second) {
		t.Error("recovered during the fault")
	}
}

func TestWindows(t *testing.T) {
	for name, c := range map[string]struct {
		bad  []int // windows with 98 good reads of 100
		want time.Duration
	}{
		"all good": {nil, 0}, "the first": {[]int{0}, window}, "again later": {[]int{0, 3}, 4 * window},
		"the last is incomplete": {[]int{9}, 0},
	} {
		w := make(windows)
		for at := range 10 {
			for n := range 100 {
				w.add(at, n >= 1)
			}
		}
		for _, at := range c.bad {
			w[at] = [2]int{w[at][0] - 1, w[at][1]}
		}
		if got := w.lastBad(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestReport(t *testing.T) {
	r := newTestRun(Scenario{
		Columns: "reads, slowest s", Checks: []Check{AtMost("reads", 1), AtLeast("reads", 1)},
	})
	addStep(r, "start", time.Nanosecond, time.Second)
	wrong := read(2*time.Second, 2500*time.Millisecond)
	wrong.Number = 2 // of another item
	r.Log.Append([]history.Read{read(time.Second, time.Second), wrong})
	r.check(history.Never)
	res := newReport([]*Run{r})
	if diff := cmp.Diff(map[string]int{string(checker.RuleForeign): 1}, res.Violations); diff != "" {
		t.Errorf("violations (-want +got):\n%s", diff)
	}
	if res.Passed() || len(res.Missed) != 1 {
		t.Errorf("passed is %v, missed %q", res.Passed(), res.Missed)
	}
	var out strings.Builder
	if err := res.Print(&out, r.scenario.Columns, r.Bound); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"reads  slowest s", "start      2       0.50", "MISSED  start: reads: 2, want at most 1",
		"VIOLATION: connect read by n1, sent at 2.000 s: value #2, fresh from memory",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
}

func TestParallelRunsAddUp(t *testing.T) {
	var runs []*Run
	for range 2 {
		r := newTestRun(Scenario{})
		addStep(r, "", time.Nanosecond, 0)
		addStep(r, "wake", time.Second, 0)
		r.Log.Append([]history.Read{read(2*time.Second, 2*time.Second)})
		runs = append(runs, r)
	}
	res := newReport(runs)
	if len(res.Rows) != 1 || res.Rows[0].Values["reads"] != 2 || res.Reads != 2 {
		t.Errorf("%+v", res)
	}
}

func TestRequestsToTheOrigin(t *testing.T) {
	if n := len(origin.Channels(3)); n != 30 {
		t.Errorf("%d channels, want two for each of five topics of three tenants", n)
	}
}

func TestDecisionsAndAuditsCanFail(t *testing.T) {
	for name, bad := range map[string]float64{
		"allowed": 0, "denied": 0, "forwarded": 0, "audited": 0, "disagreed": 1,
	} {
		r := newTestRun(Scenario{})
		r.Nodes, r.Decisions, r.Audits = 3, 1, 1
		first, last := r.row("first"), r.row("last")
		first.Values = map[string]float64{"allowed": 1, "denied": 1, "forwarded": 1, "audited": 1}
		if missed := Decided(r, last) + AuditsAgreed(r, last); missed != "" {
			t.Error(missed)
		}
		if first.Set(name, bad); Decided(r, last)+AuditsAgreed(r, last) == "" {
			t.Errorf("passed with %s = %v", name, bad)
		}
	}
}
