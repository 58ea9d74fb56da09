package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/overload"
	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const (
	// The small database has databaseQuota cores. Its tenants get databaseRate decisions a second.
	databaseQuota   = 0.06
	databaseTenants = 200
	databaseRate    = 200
	// databasePatience is the timeout of its callers. It takes seconds to load all tenants, whatever
	// the nodes do.
	databasePatience = 5 * time.Second
)

// databaseConfig returns nodes without a quota before PostgreSQL.
func (t *overloadTrial) databaseConfig(name string, nodes int) overload.Config {
	cfg := t.config(name, nodes)
	cfg.OriginType = testbed.Postgres
	cfg.Quota = 0
	cfg.Tenants = databaseTenants
	cfg.Items = 5
	cfg.Poll = 250 * time.Millisecond // as with the preset postgres
	cfg.RelaxedProofs = true
	return cfg
}

func playSmallDatabase(ctx context.Context, t *overloadTrial) error {
	for _, connections := range []string{"", "64"} {
		if err := t.startBeforeSmallDatabase(ctx, connections); err != nil {
			return err
		}
	}
	return nil
}

// startBeforeSmallDatabase loads all tenants into cold nodes. Empty connections are the default.
func (t *overloadTrial) startBeforeSmallDatabase(ctx context.Context, connections string) error {
	name := "database with " + cmp.Or(connections, "default") + " connections"
	cfg := t.databaseConfig(name, 5)
	if connections != "" {
		cfg.Environment = append(cfg.Environment, "TENANTRY_ORIGIN_POSTGRES_CONNECTIONS="+connections)
	}
	quota, err := testbed.NewCgroup(databaseQuota)
	if err != nil {
		return err
	}
	defer quota.Remove()
	bed, err := overload.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer bed.Close()
	testbed.Sleep(ctx, 2*time.Second) // sessions count after a second
	before, err := bed.Database.Sessions(ctx)
	if err != nil {
		return err
	}
	if err := bed.Database.MoveInto(quota); err != nil {
		return err
	}

	pool := bed.NewPool(overload.HTTP1(), databasePatience)
	defer pool.Close()
	result := pool.Offer(ctx, overload.Phase{Rate: databaseRate, For: 20 * time.Second})
	after, err := bed.Database.Sessions(ctx)
	if err != nil {
		return err
	}
	t.record(name, result,
		measured("lost %", result.Total().LostPercent()).atMost(1),
		measured("new sessions", after-before-1).atMost(float64(2*cfg.Nodes)))
	return ctx.Err()
}

// playFewConnections lets the application connect while two replicas load many tenants.
func playFewConnections(ctx context.Context, t *overloadTrial) error {
	const limit, wanted = 20, 8
	cfg := t.databaseConfig("few connections", 2)
	cfg.Redis = testbed.NoRedis
	cfg.Direct = false
	cfg.Tenants = 2000
	bed, err := overload.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer bed.Close()
	for _, node := range bed.Nodes() {
		node.Kill()
	}
	if err := bed.Database.LimitConnections(ctx, limit); err != nil {
		return err
	}
	for _, node := range bed.Nodes() {
		if err := node.Start(ctx); err != nil {
			return err
		}
		node.Origin.Set(proxy.Fault{Delay: 10 * time.Millisecond}) // so that reads queue
	}

	pool := bed.NewPool(overload.HTTP1(), databasePatience)
	defer pool.Close()
	loaded := make(chan *overload.Result, 1)
	load := overload.Phase{Rate: databaseRate, For: 8 * time.Second}
	go func() { loaded <- pool.Offer(ctx, load) }()
	testbed.Sleep(ctx, 4*time.Second)
	got, err := bed.Database.ConnectApplication(ctx, wanted)
	result := <-loaded
	if err != nil {
		return fmt.Errorf("the application: %w", err)
	}
	t.record("few connections", result,
		measured("lost %", result.Total().LostPercent()).atMost(1),
		measured("for the application", got).atLeast(wanted))
	return ctx.Err()
}
