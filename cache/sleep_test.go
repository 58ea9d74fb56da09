package cache

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/realtime/realtimetest"
)

// A bubble has only one clock, so these tests run in real time. They wait for nothing.

func TestSleepEndsFreshness(t *testing.T) {
	const nap = time.Minute // longer than the bound, and shorter than the TTL
	for _, isRelayed := range []bool{false, true} {
		start := time.Now()
		f := newFixture(t, func(c *Config) { c.Kinds[1].Relayed = isRelayed })
		f.withoutLag()
		setClock := func(c clock.Clock) {
			f.cache.clock = c
			f.bus.clock = c
			f.cache.commits.clock = c
		}
		prove := func(sent time.Time) {
			f.bus.Prove(sent)
			f.cache.ProveCommits(sent)
		}
		setClock(clock.New(start))
		f.tenant.BeginGeneration()
		prove(time.Now())
		f.origin.put("user", "ann", doc(`"active"`, 1))
		if _, err := f.read(f.user, "ann", ReadOptions{}); err != nil {
			t.Fatal(err)
		}
		lastBeat := time.Now()

		setClock(clock.New(realtimetest.BeforeSleep(start, nap)))
		f.wantPeek(f.user, "ann", "nothing")

		// A heartbeat from before the sleep may return after it.
		prove(realtimetest.BeforeSleep(lastBeat, nap))
		f.wantPeek(f.user, "ann", "nothing")

		// A new proof shows that no change is missing, so the sleep costs no read.
		prove(time.Now())
		f.wantPeek(f.user, "ann", `"active" fresh memory`)
	}
}
