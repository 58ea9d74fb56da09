package cache

import (
	"errors"
	"testing"
	"time"
)

func TestEntriesOutlastTheOrigin(t *testing.T) {
	const unavailable = "*cache.UnavailableError"
	outage := &FaultError{Reason: "connect", Err: errors.New("refused"), Outage: true}
	for name, c := range map[string]struct {
		change        func(f *fixture)
		item, absence string
	}{
		"only the TTL": {func(*fixture) {}, "1 provisional origin", "absent provisional origin"},
		"too long":     {func(f *fixture) { f.prove(time.Hour) }, unavailable, unavailable},
		"no proof":     {func(*fixture) { time.Sleep(4 * time.Second) }, unavailable, unavailable},
		"in doubt":     {func(f *fixture) { f.tenant.Doubt() }, unavailable, unavailable},
		"no events":    {func(*fixture) {}, unavailable, unavailable},
		"declared old": {
			func(f *fixture) { f.invalidate(f.cost, "0", 0) }, unavailable, "absent provisional origin",
		},
		"a fault of the item": {
			func(f *fixture) { f.origin.fail(&FaultError{Reason: "malformed", Err: outage.Err}) },
			unavailable, unavailable,
		},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(c *Config) {
				c.MaxOutage = time.Hour
				c.Kinds[0].NoEvents = name == "no events"
			}
			withCosts(t, 1, configure, func(f *fixture) {
				f.withoutLag()
				f.load()
				f.origin.fail(outage)
				f.prove(80 * time.Minute)
				c.change(f)
				f.want(f.cost, "0", c.item)
				f.want(f.cost, "none", c.absence)
			})
		})
	}
}

func TestDecisionWaitsForOneTimeoutOnly(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		for _, key := range []string{"status", "role"} {
			f.origin.put("cost", key, doc("1", 0))
		}
		f.load()
		f.prove(time.Minute)
		f.tenant.Doubt()
		f.origin.delay(time.Hour)
		start := time.Now()
		f.wantWith(f.cost, "status", deciding, "1 stale origin")
		f.wantWith(f.cost, "role", deciding, "1 stale origin")
		if took := time.Since(start); took != requestTimeout+patience {
			f.Errorf("took %v", took)
		}
	})
}

// The importer has no claim, so only the exporter knows of the recheck.
func TestImportedRecheckOutlastsNoOutage(t *testing.T) {
	withOld(t, func(c *Config) { c.MaxOutage = time.Hour }, func(f *fixture) {
		f.withoutList()
		f.invalidate(f.cost, "k", 0)
		f.want(f.cost, "k", "old fresh origin")
		joined := f.join()
		joined.takeOver(f)
		f.origin.fail(errOutage)
		f.pass(time.Minute)
		joined.want(f.cost, "k", "old stale origin")
	})
}
