package node

import (
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// fakeMemory is a cache that loses entries at once, and the node around it.
type fakeMemory struct {
	bytes  int64
	paused bool
}

func (f *fakeMemory) Bytes() int64            { return f.bytes }
func (f *fakeMemory) SetNodeBytes(n int64)    { f.bytes = min(f.bytes, n) }
func (f *fakeMemory) PauseActivations(p bool) { f.paused = p }

func TestMemoryGuard(t *testing.T) {
	const mebi = 1 << 20
	l := new(tenantLimits)
	l.set(&config.Limits{Memory: 1000 * mebi, NodeBytes: 400 * mebi})
	g := newMemoryGuard(l, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	f := &fakeMemory{bytes: 400 * mebi}
	g.cache, g.shard = f, f
	var other int64 // memory of requests
	cycle := uint64(0)
	g.usage = func() memoryUsage { return memoryUsage{1000 * mebi, f.bytes + other, cycle, 0} }
	for _, step := range []struct {
		name   string
		other  int64
		cache  int64 // expected bytes
		paused bool
	}{
		{"enough", 300, 400, false},
		{"short", 450, 300, false},
		{"shorter", 650, 100, true},
		{"enough again", 100, 100, false},
	} {
		other = step.other * mebi
		for range 20 {
			cycle++
			g.check()
			g.check() // no new cycle
		}
		if f.bytes != step.cache*mebi || f.paused != step.paused {
			t.Errorf("%s: the cache has %d MiB, paused %v", step.name, f.bytes/mebi, f.paused)
		}
	}
	if g.missing != 0 {
		t.Errorf("%d bytes are still missing", g.missing)
	}
	other, cycle = 700*mebi, cycle+1
	g.check()
	other += mebi
	if g.limitsChanged(); !f.paused {
		t.Error("a reload of the same limits ended a shortage")
	}
	l.set(&config.Limits{NodeBytes: 400 * mebi})
	if g.limitsChanged(); f.paused || g.budget() != 400*mebi {
		t.Errorf("without limits.memory: paused %v, budget %d", f.paused, g.budget())
	}
	if u := readMemory(); u.used <= 0 || u.limit <= 0 {
		t.Errorf("the process has %+v", u)
	}
}

func TestGCPercent(t *testing.T) {
	for live, want := range map[int64]int{0: 400, 64 << 20: 400, 128 << 20: 200, 1 << 30: 80} {
		if got := gcPercent(&config.Limits{}, live); got != want {
			t.Errorf("GOGC is %d with %d live bytes, want %d", got, live, want)
		}
	}
	if got := gcPercent(&config.Limits{Memory: 8 << 30}, 1<<30); got != 400 {
		t.Errorf("GOGC is %d with limits.memory, want 400", got)
	}
}
