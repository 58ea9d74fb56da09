// Package logs keeps a node alive when nobody reads its logs.
//
// A [Writer] never waits: it drops lines and counts them if the reader is slow or gone. [Open]
// prepares the standard error of a process, to which the Go runtime also writes.
//
// A Writer has one goroutine, which ends with [Writer.Close] unless the reader blocks it. All
// methods are safe for concurrent use.
package logs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache/wakeup"
)

const (
	// maxBuffered is room for some thousand lines.
	maxBuffered = 1 << 20
	// maxDecisions is room for some ten thousand records.
	maxDecisions = 4 << 20
	// atomicWrite is PIPE_BUF. A pipe takes such a write whole or not at all.
	atomicWrite = 4 << 10
	// gatherTime lets records share a wakeup and a system call, which cost more than a decision.
	gatherTime = 20 * time.Millisecond
	// closeTimeout limits the wait for a slow reader at the end of the process.
	closeTimeout = time.Second
	// reportPause is the shortest time between two reports of [Writer.Run].
	reportPause = time.Minute
)

var errSlowReader = errors.New("the reader is too slow")

// Writer writes lines to another writer in the background.
type Writer struct {
	policy

	out    io.Writer
	wake   chan struct{} // capacity 1: there are lines, or the writer is closed
	ended  chan struct{}
	lost   chan struct{} // capacity 1: lines were dropped
	report func(lines uint64, cause error)
	isTorn bool // a failed write has left a part of a line; only the goroutine uses it

	mu         sync.Mutex
	lines      []byte // not yet taken by the goroutine
	unwritten  uint64 // lines, also those that it has taken
	closed     bool
	dropped    uint64 // since the start
	unreported uint64 // dropped since the last report
	cause      error  // of the last drop
}

// policy is the difference between the two logs.
type policy struct {
	room     int           // bytes that may wait
	maxWrite int           // bytes of one write, unless a single line is longer
	pause    time.Duration // after the writer has caught up
	metric   prometheus.CounterOpts
	// reportsToItself says that a report is a line of this log, so it must wait for the reader.
	reportsToItself bool
}

// New returns a writer to out. After lines were dropped, the first successful write calls report
// with their number. Report may write to the writer.
func New(out io.Writer, report func(lines uint64)) *Writer {
	w := newWriter(out, func(lines uint64, _ error) { report(lines) }, policy{
		room: maxBuffered, maxWrite: maxBuffered, reportsToItself: true,
		metric: prometheus.CounterOpts{
			Name: "tenantry_log_lines_dropped_total",
			Help: "Lines of the log that were dropped, because nobody read them in time.",
		},
	})
	go w.run(nil)
	return w
}

// NewForDecisions is [New] for the log of decisions, but writes and reports only during
// [Writer.Run]. Its writes are short, so a warning for the same reader soon has its turn.
func NewForDecisions(out io.Writer, report func(lines uint64, cause error)) *Writer {
	return newWriter(out, report, policy{
		room: maxDecisions, maxWrite: atomicWrite, pause: gatherTime,
		metric: prometheus.CounterOpts{
			Name: "tenantry_decision_log_dropped_total",
			Help: "Records of decisions that were dropped, because nobody read them in time.",
		},
	})
}

func newWriter(out io.Writer, report func(lines uint64, cause error), p policy) *Writer {
	return &Writer{
		policy: p, out: out, wake: make(chan struct{}, 1), ended: make(chan struct{}), report: report,
		lost: make(chan struct{}, 1),
	}
}

// Run runs a writer of [NewForDecisions] until ctx ends. It reports the first dropped line at once,
// and later ones once a minute. At the end it closes the writer, and reports the lines that
// the reader has not taken.
func (w *Writer) Run(ctx context.Context) error {
	go w.run(ctx.Done())
	w.watchDrops(ctx)
	w.Close()
	w.mu.Lock()
	w.drop(w.unwritten, errSlowReader)
	w.mu.Unlock()
	w.reportDropped()
	return nil
}

// watchDrops reports apart from the writing goroutine, which a stalled reader blocks.
func (w *Writer) watchDrops(ctx context.Context) {
	for {
		select {
		case <-w.lost:
		case <-ctx.Done():
			return
		}
		w.reportDropped()
		select {
		case <-time.After(reportPause):
		case <-ctx.Done():
			return
		}
	}
}

// Write queues a line, or drops it if too many wait. It always succeeds.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	if w.closed || len(w.lines)+len(line) > w.room {
		w.drop(1, errSlowReader)
	} else {
		w.lines = append(w.lines, line...)
		w.unwritten += countLines(line)
	}
	w.mu.Unlock()
	wakeup.Poke(w.wake)
	return len(line), nil
}

func countLines(text []byte) uint64 { return uint64(bytes.Count(text, []byte("\n"))) }

// drop counts dropped lines. The caller holds mu.
func (w *Writer) drop(lines uint64, cause error) {
	if lines == 0 {
		return
	}
	w.dropped += lines
	w.unreported += lines
	w.cause = cause
	wakeup.Poke(w.lost)
}

// Metric returns a counter of the dropped lines.
func (w *Writer) Metric() prometheus.Collector {
	return prometheus.NewCounterFunc(w.metric, func() float64 {
		w.mu.Lock()
		defer w.mu.Unlock()
		return float64(w.dropped)
	})
}

// Close drops all further lines. It returns when the others are written, or after a second.
func (w *Writer) Close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	wakeup.Poke(w.wake)
	select {
	case <-w.ended:
	case <-time.After(closeTimeout):
	}
}

// run writes until the writer is closed. It stops pausing when hurry is closed.
func (w *Writer) run(hurry <-chan struct{}) {
	defer close(w.ended)
	var lines []byte
	for range w.wake {
		var closed bool
		lines, closed = w.take(lines[:0])
		w.writeAll(lines)
		if closed {
			return
		}
		hasCaughtUp := len(lines) < w.room/16
		if w.pause > 0 && hasCaughtUp {
			select {
			case <-time.After(w.pause):
			case <-hurry:
			}
		}
	}
}

// take exchanges the waiting lines for an empty buffer.
func (w *Writer) take(empty []byte) (lines []byte, closed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines = w.lines
	w.lines = empty
	return lines, w.closed
}

// writeAll writes lines. Those that the reader did not take count as dropped.
func (w *Writer) writeAll(lines []byte) {
	hasReader := false
	for len(lines) > 0 {
		part := firstLines(lines, w.maxWrite)
		lines = lines[len(part):]
		n, err := w.write(part)
		hasReader = n == len(part)
		w.mu.Lock()
		w.unwritten -= countLines(part)
		w.drop(countLines(part[n:]), err)
		w.mu.Unlock()
	}
	if hasReader && w.reportsToItself {
		w.reportDropped()
	}
}

// firstLines returns the whole lines that fit into size bytes, and at least one.
func firstLines(lines []byte, size int) []byte {
	end := 0
	for line := range bytes.Lines(lines) {
		if end > 0 && end+len(line) > size {
			break
		}
		end += len(line)
	}
	return lines[:end]
}

// write returns how many bytes the reader took. A full disk may take half a line, which must not
// spoil the next one.
func (w *Writer) write(lines []byte) (int, error) {
	if w.isTorn {
		if _, err := io.WriteString(w.out, "\n"); err != nil {
			return 0, err
		}
	}
	n, err := w.out.Write(lines)
	w.isTorn = err != nil && n > 0 && lines[n-1] != '\n'
	return n, err
}

func (w *Writer) reportDropped() {
	w.mu.Lock()
	unreported := w.unreported
	cause := w.cause
	w.unreported = 0
	w.mu.Unlock()
	if unreported > 0 {
		w.report(unreported, cause)
	}
}
