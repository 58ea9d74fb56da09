package guard

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
)

// This file draws origins and their load from a seed. No two reads of a day arrive or end at the
// same instant, so the scheduler has no choices, and a seed always gives the same day.

const drawnTenants, drawnKinds = 200, 4

// drawnRead is a read with its own luck, so it takes the same time under every limit.
type drawnRead struct {
	node     int
	at       time.Duration
	route    Route
	priority demand.Priority
	uniform  float64 // from 0 to 1
	normal   float64
	transit  time.Duration
}

// profile returns the time that a read takes a worker, at a time of the day.
type profile func(r *drawnRead, now time.Duration) time.Duration

// between draws a number whose logarithm is uniform.
func between[T ~int | ~int64 | ~float64](random *rand.Rand, low, high T) T {
	return T(float64(low) * math.Pow(float64(high)/float64(low), random.Float64()))
}

func scale(d time.Duration, factor float64) time.Duration {
	return time.Duration(float64(d) * factor)
}

// steps limits how a latency steps up and down.
type steps int

const (
	wildSteps steps = iota // by any factor, up to once a second
	mildSteps              // by up to a factor of 2, at least 5 s apart
)

// drawProfile returns latencies around a usual one. Slow reads take up to slowest, but the tail of
// a log-normal latency has no end.
func drawProfile(random *rand.Rand, usual, slowest time.Duration, s steps) (string, profile) {
	slow := between(random, slowest/3, slowest)
	switch random.IntN(6) {
	case 0:
		return fmt.Sprint("steady at ", usual), func(*drawnRead, time.Duration) time.Duration {
			return usual
		}
	case 1:
		// At most one read in 40 is slower than slowest.
		sigma := min(0.2+random.Float64(), math.Log(float64(slowest)/float64(usual))/2)
		return fmt.Sprintf("log-normal around %v, sigma %.2f", usual, sigma),
			func(r *drawnRead, _ time.Duration) time.Duration {
				return scale(usual, math.Exp(sigma*r.normal))
			}
	case 2:
		share := between(random, 0.02, 0.8)
		return fmt.Sprintf("%v, and %v for %.2f of the reads", usual, slow, share),
			func(r *drawnRead, _ time.Duration) time.Duration {
				if r.uniform < share {
					return slow
				}
				return usual
			}
	case 3:
		share := between(random, 0.005, 0.5)
		return fmt.Sprintf("%v, and up to %v for %.2f of the tenants", usual, slow, share),
			func(r *drawnRead, _ time.Duration) time.Duration {
				if float64(crc32.ChecksumIEEE([]byte(r.route.Tenant)))/(1<<32) < share {
					return scale(slow, 0.5+r.uniform/2)
				}
				return usual
			}
	case 4:
		var kinds [drawnKinds]time.Duration
		for i := range kinds {
			kinds[i] = between(random, usual/4, slow)
		}
		return fmt.Sprint("by kind ", kinds), func(r *drawnRead, _ time.Duration) time.Duration {
			return scale(kinds[r.route.Kind], 0.8+r.uniform/5)
		}
	}
	fastest, often := usual/2, time.Second
	if s == mildSteps {
		fastest, often = slowest/2, 5*time.Second
	}
	every, spread := between(random, often, 15*time.Second), random.Float64()/2
	var levels [7]time.Duration
	for i := range levels {
		levels[i] = between(random, fastest, slowest)
	}
	return fmt.Sprintf("steps %v every %v", levels, every),
		func(r *drawnRead, now time.Duration) time.Duration {
			return scale(levels[int(now/every)%len(levels)], 1-spread*r.uniform)
		}
}

// day is an origin and its load.
type day struct {
	name    string
	random  *rand.Rand
	nodes   int
	workers int // 0: any number
	profile profile
	limit   int         // of each tenant; 0: its share, and loans
	reads   []drawnRead // of callers, in order of time
	backlog []drawnRead // background work, all due at the start
}

func (d *day) draw(at time.Duration, p demand.Priority, tenant, kind int) drawnRead {
	return drawnRead{
		node: d.random.IntN(d.nodes), at: at, priority: p,
		route:   Route{Tenant: fmt.Sprint(tenant), Kind: kind},
		uniform: d.random.Float64(), normal: d.random.NormFloat64(),
		transit: time.Duration(d.random.IntN(500_000)),
	}
}

func (d *day) drawAny(at time.Duration, p demand.Priority) drawnRead {
	return d.draw(at, p, d.random.IntN(drawnTenants), d.random.IntN(drawnKinds))
}

// addCallers adds reads that arrive independently of each other.
func (d *day) addCallers(length time.Duration, perSecond float64) {
	for at := time.Duration(0); at < length; {
		d.reads = append(d.reads, d.drawAny(at, demand.Item))
		at += scale(time.Second, d.random.ExpFloat64()/perSecond) + 1
	}
}

// addBurst adds reads of some tenants that arrive together.
func (d *day) addBurst(at time.Duration, reads, tenants int) {
	for i := range reads {
		kind := i * drawnKinds / reads
		d.reads = append(d.reads, d.draw(at+time.Duration(i), demand.Item, i%tenants, kind))
	}
}

func (d *day) addBacklog(reads int) {
	for range reads {
		d.backlog = append(d.backlog, d.drawAny(0, demand.Background))
	}
}

// meanWork returns the mean latency without a queue, and its highest value at any time.
func (d *day) meanWork(length time.Duration) (mean, highest time.Duration) {
	const samples = 500
	for now := time.Duration(0); now < length; now += time.Second {
		var sum time.Duration
		for range samples {
			r := d.drawAny(now, demand.Item)
			sum += d.profile(&r, now)
		}
		mean += sum / samples / (length / time.Second)
		highest = max(highest, sum/samples)
	}
	return mean, highest
}

// outcome is the result of a read.
type outcome struct {
	err   error
	limit int // of its node, when it arrived
}

// played is the result of a day.
type played struct {
	outcomes []outcome // of the callers' reads
	origin   *simOrigin
	began    time.Time
	normal   time.Duration // when the backlog was done
}

// lost returns the share of the callers that got no answer.
func (p *played) lost() float64 {
	lost := 0
	for _, o := range p.outcomes {
		if o.err != nil {
			lost++
		}
	}
	return float64(lost) / float64(len(p.outcomes))
}

// send lets a read pass a guard, or a stand-in for it.
type send func(context.Context, *Guard, Read, func(context.Context) error) error

func throughGuard(ctx context.Context, g *Guard, r Read,
	attempt func(context.Context) error) error {
	return g.Do(ctx, r, attempt)
}

// throughFixedLimit uses only the queue, which learns nothing about the origin then. It still lends
// slots, so that the reads leave in the same order as through a guard.
func throughFixedLimit(ctx context.Context, g *Guard, r Read,
	attempt func(context.Context) error) error {
	slot, err := g.reads.acquire(ctx, r.Route.Tenant, false)
	if err != nil {
		return queueFault(ctx, err)
	}
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Timeout)
	defer cancel()
	sent := time.Now()
	err = attempt(ctx)
	if err == nil {
		slot.answerTook = time.Since(sent)
	}
	g.reads.release(r.Route.Tenant, slot, false)
	return err
}

// backlogReaders is the number of background reads that a node has pending.
const backlogReaders = 128

// play plays the day. It must run in a bubble.
func (d *day) play(t *testing.T, through send) played {
	t.Helper()
	slices.SortStableFunc(d.reads, func(a, b drawnRead) int { return cmp.Compare(a.at, b.at) })
	p := played{
		outcomes: make([]outcome, len(d.reads)), origin: newOrigin(d.workers, 0), began: time.Now(),
	}
	cfg := testConfig()
	cfg.TenantConcurrency = func(string) int { return d.limit }
	guards := make([]*Guard, d.nodes)
	for i := range guards {
		guards[i] = newGuard(t, cfg)
	}
	do := func(r *drawnRead) (o outcome) {
		x := &fakeExchange{}
		o.limit = guards[r.node].Load().Limit
		read := Read{Route: r.route, Kind: "kind", Exchange: x}
		o.err = through(at(t.Context(), r.priority), guards[r.node], read,
			func(ctx context.Context) error {
				return p.origin.serve(ctx, x, r.route, r.transit, func(Route) time.Duration {
					return d.profile(r, time.Since(p.began))
				})
			})
		return o
	}
	var callers, background sync.WaitGroup
	for node := range guards {
		work := make(chan *drawnRead, len(d.backlog))
		for i := node; i < len(d.backlog); i += d.nodes {
			d.backlog[i].node = node
			work <- &d.backlog[i]
		}
		close(work)
		for i := range backlogReaders {
			background.Go(func() {
				time.Sleep(time.Duration(i*d.nodes+node+1) * time.Microsecond)
				for r := range work {
					if do(r).err != nil {
						time.Sleep(100*ms + r.transit)
					}
				}
			})
		}
	}
	callers.Go(func() { background.Wait(); p.normal = time.Since(p.began) })
	for i := range d.reads {
		time.Sleep(d.reads[i].at - time.Since(p.began))
		callers.Go(func() { p.outcomes[i] = do(&d.reads[i]) })
	}
	callers.Wait()
	return p
}
