package subscriber

import (
	"log/slog"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// namedKinds has other topics than fakeKinds. Its changes name it.
type namedKinds struct {
	fakeKinds

	name   string
	topics []string
}

func (k namedKinds) Topics() []string { return k.topics }

func (k namedKinds) Changes(e *Event) ([]Change, error) {
	changes, err := k.fakeKinds.Changes(e)
	for i := range changes {
		changes[i].Kind = k.name
	}
	return changes, err
}

func TestReplaceSubscribesToNewTopics(t *testing.T) {
	bubble(t, Config{Connections: 2}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		r.take()
		applied := func() {
			r.record("applied")
			s.Follow("b") // as a read may do meanwhile
			s.Unfollow("a")
			s.Follow("a")
			if channels := s.Channels("a"); channels != nil {
				t.Errorf("%q are confirmed", channels)
			}
		}
		s.Replace(namedKinds{topics: []string{"users", "sites", "teams"}}, applied)
		if r.count("applied") != 1 {
			t.Error("Replace has returned before it applied the kinds")
		}
		time.Sleep(time.Second)
		if a, b := r.count("confirmed a"), r.count("confirmed b"); a != 1 || b != 1 {
			t.Fatalf("%d and %d confirmations, want one of each tenant", a, b)
		}
		first := r.take()[:3]
		if diff := cmp.Diff([]string{"doubt kinds", "doubt kinds", "applied"}, first); diff != "" {
			t.Error(diff)
		}
		want := []string{"crm:a:sites", "crm:a:teams", "crm:a:users"}
		if diff := cmp.Diff(want, s.Channels("a")); diff != "" {
			t.Error(diff)
		}
		if n := s.channels(); n != 2*3+2 {
			t.Errorf("%v channels, want those of two tenants and two for beats", n)
		}
		b.send("crm:a:sites", simpleEvent)
		if synctest.Wait(); r.count("event a sites k") == 0 {
			t.Error("no event of a new topic")
		}
	})
}

// A late origin would hide the change of a lost event.
func TestReplaceLosesNoEvent(t *testing.T) {
	for name, topics := range map[string][]string{
		"same topics": {"roles", "users"}, "one more": {"roles", "sites", "users"},
		"one less": {"roles"}, "another": {"roles", "sites"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
				s.Follow("a")
				synctest.Wait()
				r.take()
				const events = 500
				for i := range events {
					b.send("crm:a:roles", simpleEvent)
					if i == events/2 {
						s.Replace(namedKinds{topics: topics}, func() {})
					}
					time.Sleep(time.Millisecond)
				}
				synctest.Wait()
				want := map[string]int{"event": events, "doubt": 1, "confirmed": 1, "proof": 1}
				for line, n := range want {
					if got := r.count(line); got < n || (got > n && line != "proof") {
						t.Errorf("%s: %d times, want %d", line, got, n)
					}
				}
			})
		})
	}
}

// The new kinds would refuse it, and that would cost another doubt.
func TestReplaceIgnoresEventOfOldTopic(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		s.Replace(namedKinds{topics: []string{"sites"}}, func() { b.send("crm:a:roles", simpleEvent) })
		synctest.Wait()
		if n := r.count("event") + r.count("refused"); n != 0 {
			t.Errorf("the handler got %q", r.take())
		}
	})
}

func TestReplaceWithoutAttachment(t *testing.T) {
	kinds := namedKinds{topics: []string{"sites"}}
	replace := func(t *testing.T, s *Subscriber) {
		t.Helper()
		began, applied := time.Now(), false
		s.Replace(kinds, func() { applied = true })
		if took := time.Since(began); !applied || took > 0 {
			t.Errorf("applied %v after %v", applied, took)
		}
	}
	t.Run("unreachable", func(t *testing.T) {
		bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
			s.Follow("a")
			b.stop()
			time.Sleep(time.Minute)
			replace(t, s)
			r.take()
			b.set(func() { b.refuseDials = false })
			time.Sleep(3 * time.Second)
			r.expect(t, "confirmed a", "proof")
			if diff := cmp.Diff([]string{"crm:a:sites"}, s.Channels("a")); diff != "" {
				t.Error(diff)
			}
		})
	})
	t.Run("silent", func(t *testing.T) {
		bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, _ *recorder) {
			b.set(func() { b.dropBeats, b.dropPongs = true, true })
			b.disconnect()
			time.Sleep(time.Second)
			replace(t, s)
		})
	})
	t.Run("not running", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s, err := New(Config{}, fakeKinds{}, &recorder{}, slog.New(slog.DiscardHandler), nil)
			if err != nil {
				t.Fatal(err)
			}
			replace(t, s)
			replace(t, s)
		})
	})
}

// TestReplaceSeparatesEvents replaces the kinds while events arrive, connections fail, and tenants
// come and go. Each event must reach the handler under the kinds that have decoded it.
func TestReplaceSeparatesEvents(t *testing.T) {
	bubble(t, Config{Connections: 2}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		var mu sync.Mutex
		current, events := "", 0
		use := func(name string) {
			mu.Lock()
			defer mu.Unlock()
			current = name
		}
		r.onEvent = func(e *Event) {
			mu.Lock()
			defer mu.Unlock()
			if events++; current != "" && e.Changes[0].Kind != current {
				t.Errorf("an event of the kinds %s under %s", e.Changes[0].Kind, current)
			}
		}
		var senders sync.WaitGroup
		done := make(chan struct{})
		senders.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				b.send("crm:a:roles", simpleEvent)
				switch rand.N(100) {
				case 0:
					b.disconnect()
				case 1:
					s.Unfollow("a")
				}
				s.Follow("a")
				time.Sleep(rand.N(5 * time.Millisecond))
			}
		})
		for i := range 50 {
			name := strconv.Itoa(i)
			topics := []string{"roles", "users", "teams"}[:1+rand.N(3)]
			for range 100 { // some of them are still in the queue
				b.send("crm:a:roles", simpleEvent)
			}
			s.Replace(namedKinds{name: name, topics: topics}, func() { use(name) })
			time.Sleep(rand.N(200 * time.Millisecond))
		}
		close(done)
		senders.Wait()
		mu.Lock()
		defer mu.Unlock()
		if events == 0 {
			t.Error("no events")
		}
	})
}
