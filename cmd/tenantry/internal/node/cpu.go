package node

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// cpuInterval is the time between two samples. A quota stops a process for the end of each 100 ms,
	// so the samples must fall on all parts of that period.
	cpuInterval = 137 * time.Millisecond
	// calmCPUInterval applies until a sample is late. Each one wakes up an idle process.
	calmCPUInterval = 637 * time.Millisecond
	// A sample is late if it waits for longCPUWait.
	longCPUWait = 10 * time.Millisecond
	// cpuRound is the shortest time that one verdict covers. A pause of any length is one round.
	cpuRound = time.Second
	// A shortage begins after cpuRounds more busy rounds than calm ones, and ends in the same way.
	cpuRounds = 3
	// startRounds more may be busy at the start, which takes all CPU time that the node can get.
	startRounds = 5
)

// cpuWatch tells whether the node lacks CPU time. It measures how late a goroutine runs that was
// due at a known time. That covers a quota, other processes, and Go's own queue, on every system.
// The latencies of Go's scheduler miss the time for which a quota stops the process.
//
// Only run writes to it, and readers take no lock.
type cpuWatch struct {
	started  time.Time
	due      atomic.Int64 // of the next sample, after started; 0 while run does not run
	lastWait atomic.Int64
	meanWait atomic.Int64 // in the last round
	isShort  atomic.Bool

	round cpuSamples
	level int // busy rounds minus calm ones, up to cpuRounds; below 0 only at the start
}

// cpuSamples sums up the samples of a round.
type cpuSamples struct {
	count, late  int
	took, waited time.Duration
}

func newCPUWatch(reg prometheus.Registerer) *cpuWatch {
	w := &cpuWatch{started: time.Now(), level: -startRounds}
	wait := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_cpu_wait_seconds",
		Help: "Mean time for which due work waited for a CPU in the last second. It includes the " +
			"pauses of a CPU limit.",
	}, func() float64 { return time.Duration(w.meanWait.Load()).Seconds() })
	overloaded := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenantry_cpu_overloaded",
		Help: "1 while /readyz says that this node lacks CPU time, else 0.",
	}, func() float64 {
		if w.isShort.Load() {
			return 1
		}
		return 0
	})
	reg.MustRegister(wait, overloaded)
	return w
}

func (n *Node) watchCPU(ctx context.Context) error { return n.cpu.run(ctx, n.rpc.IsCongested) }

// run takes samples until ctx ends. A server that holds callers back keeps the waits of all other
// work short, so a sample also counts as late while isCongested.
func (w *cpuWatch) run(ctx context.Context, isCongested func() bool) error {
	defer w.due.Store(0)
	timer := time.NewTimer(cpuInterval)
	defer timer.Stop()
	for last := time.Since(w.started); ; {
		due := w.nextAfter(last)
		w.due.Store(int64(due))
		timer.Reset(due - last)
		select {
		case <-timer.C:
		case <-ctx.Done():
			return nil
		}
		runtime.Gosched() // a timer's goroutine skips the queue, in which all other work waits
		now := time.Since(w.started)
		w.record(now-last, now-due, isCongested())
		last = now
	}
}

// nextAfter returns when the next sample is due. It keeps to a fixed grid, because a pause always
// ends at the same part of a quota's period.
func (w *cpuWatch) nextAfter(last time.Duration) time.Duration {
	interval := cpuInterval
	if w.level == 0 && w.round.late == 0 {
		interval = calmCPUInterval
	}
	return last.Truncate(interval) + interval
}

// record adds a sample that took some time since the one before, and waited for a part of it.
func (w *cpuWatch) record(took, waited time.Duration, isCongested bool) {
	w.lastWait.Store(int64(waited))
	r := &w.round
	r.count++
	r.took += took
	r.waited += waited
	if waited >= longCPUWait || isCongested {
		r.late++
	}
	if r.took < cpuRound {
		return
	}
	w.meanWait.Store(int64(r.waited) / int64(r.count))
	if isBusy := 2*r.late >= r.count; isBusy {
		w.level = min(w.level+1, cpuRounds)
	} else {
		w.level = max(w.level-1, 0)
	}
	if w.level == 0 || w.level == cpuRounds {
		w.isShort.Store(w.level == cpuRounds)
	}
	*r = cpuSamples{}
}

// wait returns how long work waits for a CPU now. It follows a pause at once, because the time-outs
// that the pause has caused may run before the sample.
func (w *cpuWatch) wait() time.Duration {
	wait := time.Duration(max(w.lastWait.Load(), w.meanWait.Load()))
	if due := time.Duration(w.due.Load()); due != 0 {
		wait = max(wait, time.Since(w.started)-due)
	}
	return wait
}

// degraded returns the text for /readyz during a shortage. The node stays ready, because its
// callers would overload the next one.
func (w *cpuWatch) degraded() []string {
	if !w.isShort.Load() {
		return nil
	}
	return []string{
		"this node lacks CPU time: callers wait or are refused; give it more CPU, or add nodes",
	}
}
