package due

import (
	"context"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/internal/clock"
)

// fixture is a running queue that records its turns.
type fixture struct {
	*Queue
	began clock.Instant

	mu    sync.Mutex
	turns []taken
}

type taken struct {
	Turn
	after time.Duration
}

// reader holds its line for a while.
type reader struct {
	f     *fixture
	name  string
	holds time.Duration
}

func (r reader) Start(t Turn) bool {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	r.f.turns = append(r.f.turns, taken{t, r.f.clock.Now().Sub(r.f.began)})
	time.AfterFunc(r.holds, t.Release)
	return true
}

// run lets a queue with a pace of 100 work on what plan has added.
func run(t *testing.T, plan func(f *fixture)) *fixture {
	f := new(fixture)
	synctest.Test(t, func(t *testing.T) {
		f.Queue = New(clock.New(time.Now()), rand.New(rand.NewPCG(1, 2)))
		f.began = f.clock.Now()
		f.SetPace(100)
		plan(f)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		f.Run(ctx)
	})
	return f
}

func (f *fixture) add(name string, holds time.Duration, why Reason, n int) {
	for i := range n {
		f.Plan(Read{Reader: reader{f, name, holds}, Key: strconv.Itoa(i), Reason: why, At: f.began})
	}
}

func (f *fixture) order() string {
	var names strings.Builder
	for _, t := range f.turns {
		names.WriteString(t.Reader.(reader).name)
	}
	return names.String()
}

func TestReadersTakeTurns(t *testing.T) {
	for _, why := range []Reason{Confirm, Second, Doubt} {
		f := run(t, func(f *fixture) {
			f.add("b", time.Millisecond, why, 1000)
			f.add("s", time.Millisecond, why, 2)
		})
		if got := f.order(); len(got) != 1002 || strings.Count(got[:4], "s") != 2 {
			t.Errorf("reason %d: %d turns, which begin with %.10s", why, len(got), got)
		}
	}
}

func TestOrderAndPace(t *testing.T) {
	f := run(t, func(f *fixture) {
		for name, why := range map[string]Reason{"d": Doubt, "l": Load, "r": List, "p": Page} {
			f.add(name, 0, why, 3)
		}
	})
	if got := f.order(); got != "ppplrlrlrddd" {
		t.Errorf("the order is %s", got)
	}
	for i := range len(f.turns) - 1 {
		gap := f.turns[i+1].after - f.turns[i].after
		if gap < 10*time.Millisecond || gap > 12*time.Millisecond {
			t.Errorf("a gap of %v", gap)
		}
	}
}

func TestChecksWaitNeitherForThePaceNorForHeldLines(t *testing.T) {
	f := run(t, func(f *fixture) {
		for i := range 100 {
			f.add(strconv.Itoa(i), time.Minute, List, 1)
		}
		f.add("held", time.Minute, Confirm, 2)
		f.add("check", 0, Recheck, 1000)
	})
	early := map[Reason]int{}
	for _, turn := range f.turns {
		if turn.after < time.Second {
			early[turn.Reason]++
		}
	}
	if !maps.Equal(early, map[Reason]int{List: renewals.maxHeld(), Confirm: 1, Recheck: 1000}) {
		t.Errorf("turns in the first second: %v", early)
	}
}

func TestOnlyConfirmationsCountBeforeTheirTime(t *testing.T) {
	for why, want := range map[Reason]int{Confirm: 3, Recheck: 2} {
		f := run(t, func(f *fixture) {
			f.add("a", 0, Recheck, 2)
			f.Plan(Read{Reader: reader{f, "a", 0}, Key: "later", Reason: why, At: f.began + 1})
		})
		if got := f.turns[0].Waiting; got != want {
			t.Errorf("reason %d: %d wait, want %d", why, got, want)
		}
	}
}

// Each read starts once, as it was planned last, and never early. Nothing stays behind.
func TestQueueKeepsItsPlans(t *testing.T) {
	type step struct{ Action, Reader, Key, Reason, Millis uint8 }
	rapid.Check(t, func(r *rapid.T) {
		steps := rapid.SliceOf(rapid.Make[step]()).Draw(r, "steps")
		want := map[readID]Read{}
		f := run(t, func(f *fixture) {
			for _, s := range steps {
				read := Read{
					Reader: reader{f, "", time.Duration(s.Reader%3) * time.Second},
					Key:    strconv.Itoa(int(s.Key % 3)), Reason: Reason(s.Reason)%Review + 1,
					At: f.began.Add(time.Duration(s.Millis) * time.Millisecond),
				}
				switch old, planned := want[read.id()]; s.Action % 4 {
				case 0:
					f.Plan(read)
					want[read.id()] = read
				case 1:
					f.PlanBy(read)
					if !planned || read.At < old.At {
						want[read.id()] = read
					}
				case 2:
					f.Cancel(read)
					delete(want, read.id())
				default:
					time.Sleep(10 * time.Millisecond)
					f.lineUp(f.clock.Now())
				}
			}
		})
		for _, turn := range f.turns {
			if turn.Read != want[turn.id()] || f.began.Add(turn.after) < turn.At {
				r.Fatalf("%+v has started", turn)
			}
			delete(want, turn.id())
		}
		if len(want)+f.Len()+len(f.lines) > 0 {
			r.Fatalf("%d not started; %d reads and %d lines are left", len(want), f.Len(), len(f.lines))
		}
	})
}
