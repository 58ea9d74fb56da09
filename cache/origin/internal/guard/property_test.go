package guard

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

var seeds = flag.Uint64("seeds", 0, "number of drawn origins for each property; 0: a few")

// forSeeds runs a subtest for each seed. Each must pass by itself.
func forSeeds(t *testing.T, usual uint64, test func(*testing.T, *rand.Rand)) {
	t.Helper()
	n := usual
	switch {
	case *seeds > 0:
		n = *seeds
	case testing.Short():
		n /= 5
	}
	for seed := range n {
		simulate(t, strconv.FormatUint(seed, 10), func(t *testing.T) {
			t.Logf("replay with -run '%s$' -seeds %d", t.Name(), seed+1)
			test(t, rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

const dayLength = 40 * time.Second

// drawOpenDay returns an origin without a queue. Steady callers take up to all slots, and bursts
// need more.
func drawOpenDay(random *rand.Rand) *day {
	d := &day{random: random, nodes: 1}
	d.name, d.profile = drawProfile(random, between(random, 10*ms, 1200*ms), 1900*ms, wildSteps)
	mean, highest := d.meanWork(dayLength)
	inFlight := between(random, 1.0, 60)
	d.addCallers(dayLength, min(inFlight/highest.Seconds(), 200))
	for at := time.Duration(0); at < dayLength; at += between(random, time.Second, 10*time.Second) {
		d.addBurst(at, between(random, 10, 300), between(random, 1, drawnTenants))
	}
	if random.IntN(2) == 0 {
		d.addBacklog(min(int(30*dayLength/mean), 4000))
	}
	return d
}

func TestNoCallerIsRefusedWithoutQueue(t *testing.T) {
	forSeeds(t, 40, func(t *testing.T, random *rand.Rand) {
		d := drawOpenDay(random)
		got := d.play(t, throughGuard)
		for i, o := range got.outcomes {
			if o.limit < testConfig().Concurrency || Outcome(o.err) == ReasonOpen {
				t.Fatalf("%s: at %v the limit is %d, error %v", d.name, d.reads[i].at, o.limit, o.err)
			}
		}
		if len(d.backlog) > 0 {
			return // background work leaves at other times, so other callers find all slots taken
		}
		for i, o := range d.play(t, throughFixedLimit).outcomes {
			if err := got.outcomes[i].err; o.err == nil && err != nil {
				t.Fatalf("%s: at %v: %v", d.name, d.reads[i].at, err)
			}
		}
	})
}

// drawFullDay returns an origin with workers, and no load yet. Capacity is the mean number of reads
// a second that the nodes can get, and least is the lowest at any time.
func drawFullDay(random *rand.Rand) (d *day, capacity, least float64) {
	d = &day{random: random, nodes: 1 + random.IntN(4)}
	usual := between(random, 20*ms, 400*ms)
	d.name, d.profile = drawProfile(random, usual, min(6*usual, 600*ms), mildSteps)
	mean, highest := d.meanWork(dayLength)
	perSecond := between(random, 40*float64(d.nodes), 300)
	d.workers = max(int(perSecond*highest.Seconds())+1, 4)
	d.name = fmt.Sprintf("%d nodes, %d workers, %s", d.nodes, d.workers, d.name)
	usable := float64(min(d.workers, d.nodes*testConfig().Concurrency))
	return d, usable / mean.Seconds(), usable / highest.Seconds()
}

// The goals come from "chaos bad-day". The backlog would take 30 s at the full capacity.
func TestBadDayWithQueue(t *testing.T) {
	forSeeds(t, 40, func(t *testing.T, random *rand.Rand) {
		d, capacity, least := drawFullDay(random)
		callers := least * between(random, 0.05, 0.6)
		d.addCallers(dayLength, callers)
		d.addBacklog(int(30 * (capacity - callers)))
		got := d.play(t, throughGuard)
		s := got.origin.between(got.began, time.Now())
		if got.lost() > 0.02 || s.wasted > 0.02 || s.queue > time.Second || got.normal > 45*time.Second {
			t.Errorf("%s: %v, %.1f %% lost, normal after %v", d.name, s, 100*got.lost(), got.normal)
		}
	})
}

// Callers alone want more than the origin can do. Some must fail, but the origin must not work in
// vain. Nodes need a few seconds for the evidence.
func TestTooManyCallers(t *testing.T) {
	forSeeds(t, 10, func(t *testing.T, random *rand.Rand) {
		d, capacity, _ := drawFullDay(random)
		d.addCallers(dayLength, capacity*between(random, 1.1, 4))
		got := d.play(t, throughGuard)
		s := got.origin.between(got.began.Add(10*time.Second), got.began.Add(dayLength))
		if s.wasted > 0.02 || s.perSecond < 0.8*capacity {
			t.Errorf("%s: %v, of %.0f/s", d.name, s, capacity)
		}
	})
}

// An origin that is both slow and full is the hardest case. Its queue is a second long with 20
// reads too many, and a cut shows its effect only after another second.
func TestSlowAndFullOrigin(t *testing.T) {
	forSeeds(t, 20, func(t *testing.T, random *rand.Rand) {
		d := &day{random: random, nodes: 2, workers: 20}
		spread := random.Float64() / 2
		d.profile = func(r *drawnRead, _ time.Duration) time.Duration {
			return scale(500*ms, 1+spread*(r.uniform-0.5))
		}
		d.addBacklog(3000)
		got := d.play(t, throughGuard)
		s := got.origin.between(got.began, got.began.Add(time.Minute))
		if s.perSecond < 32 || s.wasted > 0 || s.queue > time.Second {
			t.Errorf("%v, of 40/s", s)
		}
	})
}

func TestSeedReplaysItsDay(t *testing.T) {
	play := func() (arrivals []time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			d, capacity, _ := drawFullDay(rand.New(rand.NewPCG(8, 0)))
			d.addCallers(10*time.Second, 2*capacity)
			d.addBacklog(500)
			got := d.play(t, throughGuard)
			for _, r := range got.origin.log {
				arrivals = append(arrivals, r.arrived.Sub(got.began))
			}
		})
		return arrivals
	}
	if first, second := play(), play(); len(first) == 0 || !cmp.Equal(first, second) {
		t.Errorf("two runs differ: %d and %d requests", len(first), len(second))
	}
}
