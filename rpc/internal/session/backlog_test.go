package session

import (
	"math/rand/v2"
	"testing"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

func TestBacklogPrefersTimelyReadsAndLosesNone(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 1))
		all := &budget{limit: maxAllBacklog, scale: func(n int64) int64 { return n }}
		b, now := newBacklog(all), time.Now()
		arrived := make(map[*tenantryv1.SessionRead]time.Time)
		timelyInARow := lateShare
		take := func() {
			var hasTimely, hasLate bool
			for _, at := range arrived {
				hasTimely = hasTimely || now.Sub(at) < lateAfter
				hasLate = hasLate || now.Sub(at) >= lateAfter
			}
			read, isRefused := b.take(now)
			at, isKnown := arrived[read]
			delete(arrived, read)
			waited := now.Sub(at)
			switch {
			case !isKnown:
				t.Fatalf("seed %d: got %v, which does not wait", seed, read)
			case isRefused != (waited >= refuseAfter):
				t.Fatalf("seed %d: refused is %v after %v", seed, isRefused, waited)
			case waited >= lateAfter && hasTimely && timelyInARow < lateShare:
				t.Fatalf("seed %d: a late read after %d timely ones", seed, timelyInARow)
			case waited < lateAfter && hasLate && timelyInARow > 2*lateShare:
				t.Fatalf("seed %d: late reads starve", seed)
			case waited >= lateAfter:
				timelyInARow = 0
			default:
				timelyInARow++
			}
		}
		for range 300 {
			now = now.Add(time.Duration(random.IntN(40)) * time.Millisecond)
			for range random.IntN(8) {
				read := new(tenantryv1.SessionRead)
				arrived[read] = now
				b.add([]*tenantryv1.SessionRead{read}, now)
			}
			for range min(random.IntN(5), len(arrived)) {
				take()
			}
		}
		for len(arrived) > 0 {
			take()
		}
		if all.Load() != 0 {
			t.Errorf("seed %d: %d bytes are left", seed, all.Load())
		}
	}
}

func TestFullBacklogRefusesItsLateReads(t *testing.T) {
	b := newBacklog(&budget{scale: func(n int64) int64 { return n }})
	now := time.Now()
	for !b.isFull() {
		b.add([]*tenantryv1.SessionRead{{}, {}}, now)
	}
	if b.bytes > 2*minBacklog {
		t.Errorf("a node without memory keeps %d bytes", b.bytes)
	}
	if _, isRefused := b.take(now.Add(lateAfter)); !isRefused {
		t.Error("a late read is not refused")
	}
	b.excuse(now.Add(time.Minute))
	if _, isRefused := b.take(now.Add(time.Minute)); isRefused {
		t.Error("a read is refused because its client was slow")
	}
}
