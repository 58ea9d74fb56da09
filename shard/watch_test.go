package shard

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber"
)

// watch starts a watch, and ends it with the test.
func (f *fixture) watch(tenant string, from *WatchPosition, kinds ...string) *watcher {
	f.Helper()
	w, err := f.node.newWatcher(tenant, WatchOptions{Kinds: kinds, From: from})
	if err != nil {
		f.Fatal(err)
	}
	return w
}

// describe returns the next update that is not a proof, and its position. It returns "nothing" if
// there is none within a second, and "proof" for a proof that comes first.
func (w *watcher) describe(first bool) (text string, at WatchPosition) {
	for end := time.Now().Add(time.Second); time.Now().Before(end); {
		u, err := w.next()
		switch {
		case err != nil:
			return err.Error(), at
		case u == nil:
			select {
			case <-w.more:
			case <-w.doubted:
			case <-time.After(w.delay):
			}
		case u.Reset != ResetNone:
			return fmt.Sprintf("reset %d", u.Reset), u.Position
		case u.Change == nil && u.Proven && first:
			return "proof", u.Position
		case u.Change == nil:
		case u.Value == nil:
			return "changed " + u.Change.Key, u.Position
		case u.Change.Confirmed:
			return fmt.Sprintf("confirmed %s %s", u.Change.Key, u.Value.Value), u.Position
		default:
			return fmt.Sprintf("%s %s %s", u.Change.Key, u.Value.State, u.Value.Value), u.Position
		}
	}
	return "nothing", at
}

// want compares the next updates, and returns the position after the last one.
func (f *fixture) wantUpdates(w *watcher, want ...string) (at WatchPosition) {
	f.Helper()
	for _, text := range want {
		var got string
		if got, at = w.describe(text == "proof"); got != text {
			f.Fatalf("got %q, want %q", got, text)
		}
	}
	return at
}

func (f *fixture) event(tenant, kind, key, value string) {
	f.bus.call(func() { f.node.Event(newEvent(tenant, kind, key, value)) })
}

func TestWatch(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		all, users := f.watch("t", nil), f.watch("t", nil, "user")
		f.wantUpdates(all, "proof", "nothing")
		f.wantUpdates(users, "proof", "nothing")
		if n := f.node.Describe("t").Watches; n != 2 {
			t.Errorf("%d watches", n)
		}
		f.event("t", "user", "a", "1")
		f.wantUpdates(all, "a provisional 1", "confirmed a 1", "nothing")
		f.wantUpdates(users, "a fresh 1", "nothing")
		invalidate := newEvent("t", "user", "u", "")
		invalidate.Changes[0].Effect = subscriber.Invalidate
		f.bus.call(func() { f.node.Event(invalidate) })
		f.wantUpdates(all, "changed u", "nothing")
		f.wantUpdates(users, "changed u", "nothing")
		f.bus.call(func() { f.node.Doubt(0, subscriber.CauseConnection) })
		f.wantUpdates(all, "reset 2", "nothing")
		f.bus.call(func() { f.node.Confirmed(0, "t") }) // events were lost until now
		f.wantUpdates(all, "reset 2", "nothing")
		f.node.Drop("t")
		f.wantUpdates(all, ErrDropped.Error())
		all.close()
		users.close()
	})
}

// Changes of one key coalesce, so a slow reader gets the last one.
func TestWatchSlowly(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		w := f.watch("t", nil)
		defer w.close()
		f.wantUpdates(w, "proof")
		for i := range 100 {
			f.event("t", "user", "u", fmt.Sprint(i))
			f.event("t", "user", "v", fmt.Sprint(i))
		}
		f.wait(50 * time.Millisecond)
		f.wantUpdates(w, "u provisional 99", "v provisional 99")
		for i := range 10_000 {
			f.event("t", "user", fmt.Sprint(i), "1")
		}
		f.wait(50 * time.Millisecond)
		f.wantUpdates(w, "reset 3")
		f.event("t", "user", "next", "1")
		f.wantUpdates(w, "next provisional 1")
	})
}

func TestResumeWatch(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		w := f.watch("t", nil)
		f.wantUpdates(w, "proof")
		f.event("t", "user", "1", "1")
		first := f.wantUpdates(w, "1 provisional 1")
		w.close()
		f.event("t", "user", "2", "1")
		f.wait(30 * time.Second)

		w = f.watch("t", &first)
		f.wantUpdates(w, "proof", "2 fresh 1", "confirmed 1 1", "nothing")
		w.close()
		overflow := first
		overflow.Change += 1000
		w = f.watch("t", &overflow)
		f.wantUpdates(w, "reset 1", "nothing")
		w.close()

		f.bus.reconnect()
		f.wait(time.Second)
		w = f.watch("t", &first)
		f.wantUpdates(w, "reset 1", "nothing")
		w.close()
	})
}

// Another node has the same marks, but another history.
func TestResumeWatchOfOtherNode(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.node.ReceiveActivity([]Activity{{Tenant: "t", Watches: 1}})
		f.wait(10 * time.Second)
		mark := f.node.conns[0].marks.position()
		f.event("t", "user", "later", "1")
		f.wait(2 * time.Second)
		w := f.watch("t", &WatchPosition{Mark: mark})
		f.wantUpdates(w, "proof", "later fresh 1", "nothing")
		w.close()

		w = f.watch("t", &WatchPosition{Mark: 1})
		f.wantUpdates(w, "reset 1", "nothing")
		w.close()
		f.wait(5 * time.Minute)
		w = f.watch("t", &WatchPosition{Mark: f.node.conns[0].marks.position()})
		f.wantUpdates(w, "reset 1")
		w.close()
	})
}

// A watch of a kind goes on after a reload has changed the kind.
func TestWatchReplacedKind(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		w := f.watch("t", nil, "cost")
		defer w.close()
		f.wantUpdates(w, "proof")
		f.replaceKinds()
		f.wait(time.Second) // for the new lists
		f.wantUpdates(w, "reset 2", "nothing")
		f.event("t", "cost", "a", "7")
		f.wantUpdates(w, "a provisional 7")
	})
}

func TestWatchWithoutBus(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.bus.setSilent(true)
		f.wait(5 * time.Second)
		var got []string
		ctx, cancel := context.WithTimeout(f.Context(), 3*time.Second)
		defer cancel()
		err := f.node.Watch(ctx, "t", WatchOptions{}, func(u *Update) error {
			got = append(got, fmt.Sprint(u.Reset, u.Proven))
			return nil
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			f.Error(err)
		}
		if len(got) < 3 || got[0] != "2 false" || got[1] != "0 false" {
			f.Errorf("got %q, want a reset and signs of life", got)
		}
	})
}

// A node that waits for its first members has no tenants yet. That is no limit, so callers wait.
func TestWatchAtStartingNode(t *testing.T) {
	n := newFixture(t, Config{}).node
	n.JoinCluster(Cluster{
		Self: "n1", Members: newFakeMembers(), Rings: newCluster(t, smallRing).rings,
	})
	if _, err := n.newWatcher("t", WatchOptions{}); !errors.Is(err, ErrNotHeld) {
		t.Errorf("got %v, want %v", err, ErrNotHeld)
	}
}

func TestWatchErrors(t *testing.T) {
	testNode(t, Config{Limits: Limits{TenantWatches: 1}}, func(f *fixture) {
		w := f.watch("t", nil)
		if _, err := f.node.newWatcher("t", WatchOptions{}); !errors.Is(err, ErrWatchLimit) {
			f.Errorf("got %v, want the limit", err)
		}
		w.close()
		f.watch("t", nil).close()
		if _, err := f.node.newWatcher("t", WatchOptions{Kinds: []string{"none"}}); err == nil {
			f.Error("no error for an unknown kind")
		}
	})
}
