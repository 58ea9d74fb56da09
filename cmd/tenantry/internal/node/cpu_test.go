package node

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/rpc/server"
)

// sampleFor records the samples of a process that runs for a part of each 100 ms, as under a quota.
// It returns whether /readyz had the message at any time, and at the end.
func sampleFor(w *cpuWatch, d, runs, phase time.Duration) (ever, atEnd bool) {
	const period = 100 * time.Millisecond
	for last := time.Duration(0); last < d; {
		due := w.nextAfter(last)
		now := due
		if inPeriod := (due + phase) % period; inPeriod >= runs {
			now += period - inPeriod
		}
		w.record(now-last, now-due, false)
		last = now
		atEnd = w.degraded() != nil
		ever = ever || atEnd
	}
	return ever, atEnd
}

func TestShortageOfCPUFollowsAQuota(t *testing.T) {
	const always = 100 * time.Millisecond
	rapid.Check(t, func(t *rapid.T) {
		draw := func(name string, from, to int) time.Duration {
			return time.Duration(rapid.IntRange(from, to).Draw(t, name)) * time.Millisecond
		}
		w := newCPUWatch(prometheus.NewRegistry())
		runs, phase := draw("runs", 1, 25), draw("phase", 0, 99)
		atStart, _ := sampleFor(w, draw("start", 0, 6000), runs, phase)
		afterStart, _ := sampleFor(w, 5*time.Second, always, phase)
		if atStart || afterStart {
			t.Fatal("a shortage because of the start")
		}
		if ever, _ := sampleFor(w, draw("calm", 0, 5000), draw("ample", 80, 100), phase); ever {
			t.Fatal("a shortage with spare time")
		}
		inBurst, _ := sampleFor(w, draw("burst", 0, 1200), runs, phase)
		afterBurst, _ := sampleFor(w, 4*time.Second, always, phase)
		if inBurst || afterBurst {
			t.Fatal("a shortage because of a burst")
		}
		if _, atEnd := sampleFor(w, draw("peak", 6500, 60_000), runs, phase); !atEnd {
			t.Fatal("no shortage in a peak")
		}
		if _, atEnd := sampleFor(w, 4500*time.Millisecond, always, phase); atEnd {
			t.Fatal("the shortage outlasts the peak")
		}
	})
}

func TestOnePauseIsNoShortageOfCPU(t *testing.T) {
	w := newCPUWatch(prometheus.NewRegistry())
	w.record(time.Hour, time.Hour-cpuInterval, false)
	if w.wait() < time.Minute {
		t.Errorf("work waits %v right after the pause", w.wait())
	}
	ever, _ := sampleFor(w, 3*time.Second, 100*time.Millisecond, 0)
	if ever || w.wait() != 0 {
		t.Errorf("shortage: %t; work waits %v", ever, w.wait())
	}
}

// The time-outs that a pause has caused may run before the sample does.
func TestOverdueSampleCountsAsAWaitForACPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCPUWatch(prometheus.NewRegistry())
		w.due.Store(int64(time.Second))
		time.Sleep(3 * time.Second)
		if got := w.wait(); got != 2*time.Second {
			t.Errorf("got %v, want 2s", got)
		}
	})
}

func TestCongestionIsAShortageOfCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		w := newCPUWatch(reg)
		var isCongested atomic.Bool
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = w.run(ctx, isCongested.Load) }()
		for i, gauge := range []string{"0", "1", "0"} {
			isCongested.Store(gauge == "1")
			time.Sleep(5 * time.Second)
			want := "# HELP tenantry_cpu_overloaded 1 while /readyz says that this node lacks CPU time, " +
				"else 0.\n# TYPE tenantry_cpu_overloaded gauge\ntenantry_cpu_overloaded " + gauge + "\n"
			err := testutil.GatherAndCompare(reg, strings.NewReader(want), "tenantry_cpu_overloaded")
			if err != nil || (w.degraded() != nil) != isCongested.Load() || w.wait() != 0 {
				t.Errorf("step %d: %q, a wait of %v, %v", i, w.degraded(), w.wait(), err)
			}
		}
		stop()
		time.Sleep(time.Minute)
		if w.wait() != 0 {
			t.Errorf("work waits %v after the last sample", w.wait())
		}
	})
}

func TestRefusalsForCPUAreOnlyCounted(t *testing.T) {
	var log strings.Builder
	r := newRefusals(slog.New(slog.NewTextHandler(&log, nil)), prometheus.NewRegistry())
	r.report(server.LimitCPU, func() string { return "a client" })
	count := testutil.ToFloat64(r.total.WithLabelValues(string(server.LimitCPU)))
	if count != 1 || log.Len() > 0 || r.degraded() != nil {
		t.Errorf("count %v, log %q, degraded %q", count, &log, r.degraded())
	}
}
