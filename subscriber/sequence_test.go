package subscriber

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// numbered returns an event with a sequence number. Events with the same number differ by their
// key.
func numbered(source string, n uint64, key string) string {
	return fmt.Sprintf(`{"source":%q,"sequence":%d,"data":{"key":%q}}`, source, n, key)
}

// TestSequenceGaps publishes the events of a script. 3 is an event with that number, 3' is another
// event with the same number, max is the largest number, and 100ms is a pause. gaps is the number
// of gaps that are reported within a second after it.
func TestSequenceGaps(t *testing.T) {
	for name, test := range map[string]struct {
		script string
		gaps   int
	}{
		"in order":                             {"7 8 9 10", 0},
		"the first may be any number":          {"1000000", 0},
		"swapped":                              {"1 3 2 4", 0},
		"late, but in time":                    {"1 3 199ms 2 4", 0},
		"lost":                                 {"1 3 4 5", 1},
		"too late":                             {"1 3 201ms 2 4", 1},
		"two lost at once":                     {"1 4 5", 1},
		"two lost separately":                  {"1 3 300ms 4 6", 2},
		"one of two late":                      {"1 4 100ms 3", 1},
		"two of two late":                      {"1 4 3 100ms 2", 0},
		"always one behind":                    {"1 3 2 150ms 5 4 150ms 7 6 150ms 9 8", 0},
		"repeated":                             {"1 2 2 3 3 1 2 3 4", 0},
		"a batch repeated":                     {"1 2 3 4 5 1s 2 3 4 5 6", 0},
		"falls to a used number":               {"1 2 3 1'", 1},
		"falls and continues":                  {"1 2 3 1' 2' 3' 4'", 1},
		"falls below the first":                {"100 101 102 50 51 52", 1},
		"falls far":                            {"1000 1 2 3", 1},
		"jumps too far to wait":                {"1 1000 1001", 1},
		"jumps by the window":                  {"1 65 66", 1},
		"jumps beyond the window":              {"1 66 67", 1},
		"swapped at the end":                   {"max-2 max max-1", 0},
		"lost before the overflow":             {"max-2 max", 1},
		"overflows":                            {"max-1 max 0 1", 1},
		"from the smallest to the largest":     {"0 max", 1},
		"starts at 0":                          {"0 1 2 0 2", 0},
		"the same event again and again":       {"5 5 5 5", 0},
		"the same number for different events": {"5 5' 5'' 5'''", 3},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
				s.Follow("a")
				synctest.Wait()
				events := publishScript(b, test.script)
				time.Sleep(time.Second)
				synctest.Wait()
				lines := r.take()
				if got := countPrefix(lines, "gap a roles"); got != test.gaps {
					t.Errorf("%d gaps, want %d: %q", got, test.gaps, lines)
				}
				if len(s.conns[0].current.Load().dispatcher.events.sequences.gaps) != 0 {
					t.Error("still waiting for a number")
				}
				if got := countPrefix(lines, "event"); got != events {
					t.Errorf("%d events delivered, want all %d", got, events)
				}
			})
		})
	}
}

func publishScript(b *fakeBus, script string) (events int) {
	numbers := map[string]string{
		"max-2": "18446744073709551613", "max-1": "18446744073709551614", "max": "18446744073709551615",
	}
	for word := range strings.FieldsSeq(script) {
		if d, err := time.ParseDuration(word); err == nil && word != "0" {
			synctest.Wait()
			time.Sleep(d)
			continue
		}
		events++
		n := strings.TrimRight(word, "'")
		if number, ok := numbers[n]; ok {
			n = number
		}
		b.send("crm:a:roles", fmt.Sprintf(`{"source":"s","sequence":%s,"data":{"key":"%s"}}`, n, word))
	}
	return events
}

func TestSequencesAreIndependent(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a", "b")
		synctest.Wait()
		for n := range uint64(5) {
			b.send("crm:a:roles", numbered("s", n, "k"))
			b.send("crm:a:roles", numbered("t", 3*math.MaxUint64/4+n, "k"))
			b.send("crm:a:users", numbered("s", 100+n, "k"))
			b.send("crm:b:roles", numbered("s", 1<<40+n, "k"))
			b.send("crm:a:roles", `{"data":{"key":"k"}}`)
			b.send("crm:a:roles", fmt.Sprintf(`{"sequence":%d,"data":{"key":"no source"}}`, 1000-7*n))
			b.send("crm:a:roles", `{"source":"s","data":{"key":"no sequence"}}`)
		}
		time.Sleep(time.Second)
		if got := r.count("gap"); got != 0 {
			t.Errorf("%d gaps: %q", got, r.take())
		}
	})
}

func TestGapIsReportedAfterReorderTime(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		time.Sleep(1100 * time.Millisecond)
		r.take()
		b.send("crm:a:roles", numbered("s", 1, "x"))
		b.send("crm:a:roles", numbered("s", 3, "y"))
		time.Sleep(100 * time.Millisecond)
		b.send("crm:a:users", numbered("s", 1, "z"))
		b.send("crm:a:users", numbered("s", 3, "z"))
		time.Sleep(99 * time.Millisecond)
		r.expect(t, "event a roles x", "event a roles y", "event a users z", "event a users z")
		time.Sleep(time.Millisecond)
		r.expect(t, "gap a roles")
		time.Sleep(100 * time.Millisecond)
		r.expect(t, "gap a users")
		b.send("crm:a:roles", numbered("s", 1, "another"))
		r.expect(t, "event a roles another", "gap a roles")
	})
}

// TestDoubtRestartsSequences checks that a gap is not reported again if a doubt already covers it.
func TestDoubtRestartsSequences(t *testing.T) {
	for name, doubt := range map[string]func(b *fakeBus, s *Subscriber){
		"lost connection": func(b *fakeBus, _ *Subscriber) {
			b.disconnect()
			time.Sleep(3 * time.Second)
		},
		"refused event": func(b *fakeBus, _ *Subscriber) { b.send("crm:a:roles", `{`) },
		"new subscription": func(_ *fakeBus, s *Subscriber) {
			s.Unfollow("a")
			synctest.Wait()
			s.Follow("a")
			synctest.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
				s.Follow("a")
				synctest.Wait()
				b.send("crm:a:roles", numbered("s", 1, "x"))
				b.send("crm:a:roles", numbered("s", 3, "x")) // 2 is missing when the doubt comes
				synctest.Wait()
				doubt(b, s)
				b.send("crm:a:roles", numbered("s", 7, "x"))
				b.send("crm:a:roles", numbered("s", 8, "x"))
				time.Sleep(3 * time.Second)
				if got := r.count("gap a roles"); got != 0 {
					t.Errorf("%d gaps: %q", got, r.take())
				}
			})
		})
	}
}

func TestOverflowRestartsSequences(t *testing.T) {
	bubble(t, Config{QueueEvents: 2}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		r.take()
		release := make(chan struct{})
		r.onEvent = func(*Event) { <-release }
		b.send("crm:a:roles", numbered("s", 1, "1"))
		synctest.Wait() // it is being handled, and still counts
		for n := range uint64(3) {
			b.send("crm:a:roles", numbered("s", 2+n, fmt.Sprint(2+n)))
		}
		synctest.Wait()
		close(release)
		synctest.Wait()
		b.send("crm:a:roles", numbered("s", 5, "5"))
		time.Sleep(500 * time.Millisecond)
		r.expect(t, "event a roles 1", "event a roles 2", "doubt overflow", "event a roles 5")
	})
}

func TestSequencesAreFreed(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a", "b")
		synctest.Wait()
		q := &s.conns[0].current.Load().dispatcher.events.sequences
		b.send("crm:b:roles", simpleEvent)
		synctest.Wait()
		if len(q.streams) != 0 {
			t.Errorf("%d channels after an event without a number, want 0", len(q.streams))
		}
		for i := range 1000 {
			b.send("crm:a:roles", numbered(fmt.Sprintf("source-%d", i), 1, "x"))
			b.send("crm:a:users", numbered(fmt.Sprintf("source-%d", i), math.MaxUint64, "x"))
		}
		synctest.Wait()
		if got := len(q.streams[streamKey{"a", "roles"}]); got != maxSources || len(q.streams) != 2 {
			t.Errorf("%d sources, %d channels, want %d and 2", got, len(q.streams), maxSources)
		}
		s.Unfollow("a")
		synctest.Wait()
		if len(q.streams) != 0 {
			t.Errorf("%d channels are left", len(q.streams))
		}
		if r.count("gap a roles") != 0 {
			t.Error("a gap for a source that was replaced")
		}
	})
}

func TestSequencesAreLimited(t *testing.T) {
	var q sequences
	take := func(tenant, source string, n uint64) bool {
		e := &Event{
			Tenant: tenant, Topic: "roles", Source: source, Sequence: n, Sequenced: true,
			Raw: fmt.Append(nil, source, n),
		}
		return q.take(e, time.Now)
	}
	for i := range uint64(100) {
		if !take("a", "steady", i) || !take("a", fmt.Sprint("other ", i), 5) {
			t.Fatal("reported a loss, but nothing is lost")
		}
	}
	if take("a", "steady", 1000) {
		t.Error("a source in use was replaced")
	}
	for i := range maxStreams + 10 {
		take(fmt.Sprint("tenant-", i), "s", 1)
	}
	sum := 0
	for _, streams := range q.streams {
		sum += len(streams)
	}
	if sum != q.count || sum > maxStreams || sum < maxStreams-maxSources {
		t.Errorf("%d sources, counted %d, want at most %d", sum, q.count, maxStreams)
	}
}

// TestOnlyLostEventsAreReported swaps and repeats numbers within the window, and loses at most one.
func TestOnlyLostEventsAreReported(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Uint64Range(3, 300).Draw(t, "n")
		start := min(rapid.Uint64().Draw(t, "start"), math.MaxUint64-n)
		// 0 loses nothing. Nobody can notice the loss of the first or the last event.
		lost := rapid.Uint64Range(0, n-2).Draw(t, "lost")
		var q sequences
		arrival := time.Time{}
		losses := 0
		for _, k := range shuffled(t, n) {
			e := &Event{Source: "s", Sequenced: true, Sequence: start + k, Raw: fmt.Append(nil, k)}
			if k == lost && lost > 0 {
				continue
			}
			if !q.take(e, func() time.Time { return arrival }) {
				losses++
			}
		}
		end := arrival.Add(reorderTime)
		for _, ok := q.overdue(end); ok; _, ok = q.overdue(end) {
			losses++
		}
		if lost > 0 != (losses > 0) {
			t.Fatalf("lost %d of %d, reported %d losses", lost, n, losses)
		}
	})
}

// shuffled returns the numbers from 0 to n-1, with some neighbors swapped and some numbers
// repeated.
func shuffled(t *rapid.T, n uint64) (all []uint64) {
	for k := range n {
		all = append(all, k)
		if k > 1 && rapid.IntRange(0, 4).Draw(t, "swap") == 0 {
			last := len(all) - 1
			all[last-1], all[last] = all[last], all[last-1]
		}
		if rapid.IntRange(0, 4).Draw(t, "repeat") == 0 {
			all = append(all, k-min(k, rapid.Uint64Range(0, window-10).Draw(t, "back")))
		}
	}
	return all
}

func BenchmarkSequence(b *testing.B) {
	var q sequences
	e := &Event{
		Tenant: "123", Topic: "roles", Source: "wrapper-1", Sequenced: true, Raw: []byte(simpleEvent),
	}
	b.ReportAllocs()
	for b.Loop() {
		e.Sequence++
		if !q.take(e, time.Now) {
			b.Fatal("reported a loss")
		}
	}
}
