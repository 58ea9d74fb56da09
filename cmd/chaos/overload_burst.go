package main

import (
	"context"

	"github.com/tenantry/tenantry/cmd/chaos/internal/overload"
)

// playBursts shows that a node with spare CPU time refuses nobody.
func playBursts(ctx context.Context, t *overloadTrial) error {
	const callers = 1000
	cfg := t.config("burst", 1)
	cfg.Quota = 0
	bed, err := startWarm(ctx, cfg)
	if err != nil {
		return err
	}
	defer bed.Close()
	for _, way := range t.waysOr(overload.HTTP1(), overload.Redis()) {
		result, took := bed.Burst(ctx, way, callers)
		t.record("burst "+way.Name, result,
			measured("served", result.Total()[overload.Served]).atLeast(callers),
			measured("took s", took.Seconds()))
	}
	return nil
}
