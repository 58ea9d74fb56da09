package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/overload"
)

const (
	// floodLimit is the flooding tenant's rate limit at each node.
	floodLimit = 50
	// The flood and the other tenants send these multiples of the cluster's capacity.
	floodFactor, othersFactor = 3, 0.1
)

func playFloods(ctx context.Context, t *overloadTrial) error {
	for _, way := range t.waysOr(overload.HTTP1()) {
		if err := t.floodOver(ctx, way); err != nil {
			return fmt.Errorf("%s: %w", way.Name, err)
		}
	}
	return nil
}

// floodOver floods for twice the time of a peak, in which gossip could declare a node dead.
func (t *overloadTrial) floodOver(ctx context.Context, way overload.Way) error {
	name := "flood " + way.Name
	cfg := t.config(name, 3)
	flooder := origin.Tenant(cfg.Tenants)
	cfg.SpareTenants = 1
	cfg.Options = fmt.Sprintf("limits: {overrides: {%s: {tenant_requests_per_second: %d}}}\n",
		flooder, floodLimit)
	bed, err := startWarm(ctx, cfg)
	if err != nil {
		return err
	}
	defer bed.Close()
	capacity, err := t.capacity(ctx, bed, way)
	if err != nil {
		return err
	}

	others := bed.NewPool(way, t.timeout)
	defer others.Close()
	flood := bed.NewPool(way, t.timeout)
	defer flood.Close()
	flood.Question = func(n int) overload.Question {
		return overload.Question{Tenant: flooder, User: bed.Question(n).User}
	}
	// Both begin with the few connections of a calm load.
	others.Offer(ctx, overload.Phase{Rate: othersFactor * capacity, For: 2 * time.Second})
	flood.Offer(ctx, overload.Phase{Rate: floodLimit, For: time.Second})
	before, err := countUpsets(ctx, bed)
	if err != nil {
		return err
	}

	period := 2 * t.peak
	var adminPorts, rpcPorts []string
	for _, node := range bed.Nodes() {
		adminPorts = append(adminPorts, node.AdminURL())
		rpcPorts = append(rpcPorts, node.URL)
	}
	var flooded, adminProbes, rpcProbes *overload.Result
	var loads sync.WaitGroup
	loads.Go(func() {
		flooded = flood.Offer(ctx, overload.Phase{Rate: floodFactor * capacity, For: period})
	})
	loads.Go(func() { adminProbes = bed.Probe(ctx, adminPorts, period) })
	loads.Go(func() { rpcProbes = bed.Probe(ctx, rpcPorts, period) })
	result := others.Offer(ctx, overload.Phase{Rate: othersFactor * capacity, For: period + afterPeak})
	loads.Wait()

	after, err := countUpsets(ctx, bed)
	if err != nil {
		return err
	}
	memory, err := bed.PeakMemory()
	if err != nil {
		return err
	}
	fmt.Fprintf(t.out, "%s, the flooding tenant:\n", name)
	flooded.Print(t.out)
	t.record(name, result,
		measured("flood/s", math.Round(float64(flooded.Total().Offered())/period.Seconds())).
			atLeast(math.Round(0.9*floodFactor*capacity)),
		measured("others get %", 100-result.Between(0, period).LostPercent()).atLeast(90),
		measured("healed s", result.HealedAfter(period)).atMost(healWithin.Seconds()),
		measured("doubts", after.doubts-before.doubts).atMost(0),
		measured("ring changes", after.rings-before.rings).atMost(0),
		measured("failed probes", adminProbes.Total().Lost()).atMost(0),
		measured("at the rpc port", rpcProbes.Total().Lost()),
		measured("of", rpcProbes.Total().Offered()),
		measured("MiB", math.Ceil(memory)).atMost(float64(t.memory)))
	return nil
}

// upsets counts the doubts and the changes of the ring, on all nodes and since their start.
type upsets struct{ doubts, rings int }

func countUpsets(ctx context.Context, bed *overload.Bed) (upsets, error) {
	doubts, err := bed.Sum(ctx, "tenantry_doubts_total")
	if err != nil {
		return upsets{}, err
	}
	rings, err := bed.Logged("ring changed")
	if err == nil && rings == 0 {
		err = errors.New("no log names the first ring, so later ones would not count either")
	}
	return upsets{int(doubts), rings}, err
}
