package cache

import (
	"fmt"
	"testing"
	"time"
)

// readChanges returns the changes after a position in batches, and how often each key is among them
// as more than a confirmation.
func readChanges(t *Tenant, from Position, limit int) (changed map[string]int) {
	changed = make(map[string]int)
	for {
		changes, _, _, _ := t.Changes(from, limit)
		if len(changes) == 0 {
			return changed
		}
		for _, c := range changes {
			if from = c.After; !c.Confirmed {
				changed[c.Key]++
			}
		}
	}
}

// A reader who has not seen a change yet still gets it if the origin confirms the value meanwhile,
// also if many other changes come first.
func TestChangesBeforeConfirmations(t *testing.T) {
	for _, limit := range []int{1, 3, 64} {
		inBubble(t, nil, func(f *fixture) {
			_, start, _, _ := f.tenant.Changes(Position{}, 1)
			f.noteChanges(10, false)
			f.noteChanges(10, true)
			if got := readChanges(f.tenant, start, limit); len(got) != 10 {
				t.Errorf("limit %d: %d changes, want 10: %v", limit, len(got), got)
			}
		})
	}
}

// A second change would abort a transaction of the Redis protocol that began after the event.
func TestListReportsOnlyUnannouncedDeletions(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "announced", doc("1", 1))
		f.origin.put("cost", "silent", doc("1", 1))
		f.load()
		f.prove(10 * time.Second)
		f.origin.delete("cost", "announced")
		f.origin.delete("cost", "silent")
		f.invalidate(f.cost, "announced", 0)
		_, start, _, _ := f.tenant.Changes(Position{}, 1)
		time.Sleep(time.Millisecond)
		f.load()
		if got := readChanges(f.tenant, start, 10); len(got) != 1 || got["silent"] != 1 {
			t.Errorf("got the changes %v", got)
		}
	})
}

// A history that has forgotten changes does not reach back to them.
func TestPositionBeforeForgottenChanges(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.tenant.KeepChanges(time.Hour)
		for _, c := range []struct {
			changes int
			want    bool
		}{{maxHistory, true}, {maxHistory + 1, false}} {
			time.Sleep(time.Second)
			f.noteChanges(c.changes, false)
			if _, ok := f.tenant.PositionBefore(0); ok != c.want {
				t.Errorf("%d changes at once: the history reaches back is %v", c.changes, ok)
			}
		}
		time.Sleep(time.Second)
		if _, ok := f.tenant.PositionBefore(time.Millisecond); !ok {
			t.Error("no position after all changes")
		}
	})
}

// noteChanges changes n keys.
func (f *fixture) noteChanges(n int, onlyConfirmed bool) {
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	for i := range n {
		f.tenant.watchers.note(f.user, fmt.Sprint(i), onlyConfirmed)
	}
}

// The history leaves most of a small budget to the entries.
func TestHistoryFitsIntoBudget(t *testing.T) {
	const budget = 64 << 10
	small := func(c *Config) { c.TenantBytes = func(string) int64 { return budget } }
	inBubble(t, small, func(f *fixture) {
		_, start, _, _ := f.tenant.Changes(Position{}, 1)
		f.noteChanges(maxHistory, false)
		if n := f.tenant.Bytes(); n > budget/3 {
			t.Errorf("the tenant has %d bytes", n)
		}
		if _, _, loss, _ := f.tenant.Changes(start, 1); loss != LossOverflow {
			t.Errorf("loss %d", loss)
		}
	})
}

// A full tenant stays within its budget while it is watched, and the watch gets each change.
func TestWatchedTenantStaysWithinBudget(t *testing.T) {
	const budget = 64 << 10
	small := func(c *Config) { c.TenantBytes = func(string) int64 { return budget } }
	inBubble(t, small, func(f *fixture) {
		for i := range 2000 {
			f.set(fmt.Sprint(i), "1", 1)
		}
		_, at, _, _ := f.tenant.Changes(Position{}, 1)
		for i := range 2000 {
			if i < 1000 {
				f.invalidate(f.user, fmt.Sprint(i), 0)
			} else {
				f.set(fmt.Sprint(i), "2", 2)
			}
			changes, next, _, _ := f.tenant.Changes(at, 10)
			if n := f.tenant.Bytes(); n > budget || n < budget*3/4 || len(changes) != 1 {
				t.Fatalf("event %d: %d bytes, %d changes", i, n, len(changes))
			}
			at = next
		}
	})
}
