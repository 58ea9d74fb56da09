package engine

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// A node refuses callers when it lacks CPU time, and a trial may need more than the machine has.
// With Limits.MayRefuse, such a call counts as "shed" instead of an error. That needs three signs:
//
//   - The call ended with "busy", or lost its connection. A timeout stays an error.
//   - Its node reported a lack of CPU time then. For a library, any node will do.
//   - The kernel confirms that the machine had no idle time.
//
// The column is limited by [FewShed], and the nodes must heal as always.
const shed = "shed"

const (
	// maxShedPercent is the largest share of a run's calls that nodes may refuse.
	maxShedPercent = 5
	// The machine is full in a fullInterval with less than minIdleShare of idle time.
	fullInterval = 250 * time.Millisecond
	minIdleShare = 0.1
	// congestionLag is how long a node may refuse callers after the machine was full.
	congestionLag = 2 * time.Second
)

// period is a time in which something was observed.
type period struct{ begin, end history.Time }

func anyOverlaps(periods []period, begin, end history.Time) bool {
	overlaps := func(p period) bool { return p.begin <= end && begin <= p.end }
	return slices.ContainsFunc(periods, overlaps)
}

// wasShed reports whether a call shows all three signs.
func (r *Run) wasShed(q *history.Read) bool {
	if !r.MayRefuse || !r.looksRefused(q) || !anyOverlaps(r.full, q.Sent-congestionLag, q.Done) {
		return false
	}
	for node, c := range r.samples.congestions {
		isCalled := q.Protocol.IsLibrary() || node == int(q.Node)
		if isCalled && anyOverlaps(c.periods, q.Sent, q.Done) {
			return true
		}
	}
	return false
}

func (r *Run) looksRefused(q *history.Read) bool {
	if q.Result != history.Unavailable {
		return q.Result == history.Unreachable
	}
	text := r.Log.ErrorOf(q)
	if strings.Contains(text, "busy") {
		return true
	}
	// Only a library reports its own lost connection as unavailable. A node may mean the origin's.
	lost := []string{"connection refused", "connection reset", "ECONNREFUSED", "ECONNRESET"}
	return q.Protocol.IsLibrary() && !strings.Contains(text, "origin") &&
		slices.ContainsFunc(lost, func(part string) bool { return strings.Contains(text, part) })
}

// FewShed checks the whole run: nodes refused few calls. Otherwise the run shows too little.
func FewShed(r *Run, row *Row) string {
	if row != r.rows[len(r.rows)-1] {
		return ""
	}
	calls := r.sum("reads") + r.sum("decisions")
	if refused := r.sum(shed); 100*refused > maxShedPercent*calls {
		return fmt.Sprintf("nodes refused %.0f calls for lack of CPU time, beside %.0f reads and "+
			"decisions, want at most %d %%", refused, calls, maxShedPercent)
	}
	return ""
}

// congestion has the periods between two samples in which a node reported a lack of CPU time.
type congestion struct {
	periods []period

	sampled  history.Time
	refusals float64
	wasShort bool
}

func (c *congestion) add(now history.Time, metrics map[string]float64) {
	refusals := metrics[`tenantry_refused_total{limit="cpu"}`]
	isShort := metrics["tenantry_cpu_overloaded"] == 1
	hasRefused := refusals > 0 && refusals != c.refusals // a new process counts from 0
	if hasRefused || isShort || c.wasShort {
		c.periods = append(c.periods, period{c.sampled, now})
	}
	c.sampled = now
	c.refusals = refusals
	c.wasShort = isShort
}

// watchMachine returns the periods in which the machine was full, when ctx ends. It needs Linux.
func watchMachine(ctx context.Context, log *history.Log) (full []period) {
	begin := log.Now()
	before := readCPUTimes()
	for testbed.Sleep(ctx, fullInterval) {
		end := log.Now()
		after := readCPUTimes()
		if after.wasFullSince(before) {
			full = append(full, period{begin, end})
		}
		begin = end
		before = after
	}
	return full
}

// cpuTimes are the ticks of all processors since the boot. They are 0 if they are unknown.
type cpuTimes struct{ idle, all float64 }

func (t cpuTimes) wasFullSince(before cpuTimes) bool {
	return t.idle-before.idle < minIdleShare*(t.all-before.all)
}

func readCPUTimes() cpuTimes {
	stat, _ := os.ReadFile("/proc/stat")
	return parseCPUTimes(string(stat))
}

// parseCPUTimes reads the line "cpu user nice system idle iowait irq softirq steal".
func parseCPUTimes(stat string) (t cpuTimes) {
	const idle, ioWait, steal = 4, 5, 8
	line, _, _ := strings.Cut(stat, "\n")
	fields := strings.Fields(line)
	for i := 1; i <= steal && i < len(fields); i++ {
		ticks, _ := strconv.ParseFloat(fields[i], 64)
		t.all += ticks
		if i == idle || i == ioWait {
			t.idle += ticks
		}
	}
	return t
}
