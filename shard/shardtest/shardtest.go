// Package shardtest is for Tenantry's own tests. It completes the settings of a node.
package shardtest

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/shard"
)

// New is [shard.New]. Each required field that is zero, except for Kinds and Cache, gets the value
// of a node without a configuration file. The node logs nothing.
func New(cfg shard.Config) *shard.Node {
	cfg.IdleTimeout = cmp.Or(cfg.IdleTimeout, 2*time.Hour)
	l := &cfg.Limits
	l.ActiveTenants = cmp.Or(l.ActiveTenants, 100_000)
	l.ActivationsPerSecond = cmp.Or(l.ActivationsPerSecond, 1000)
	l.ResyncPerSecond = cmp.Or(l.ResyncPerSecond, 500)
	l.TenantWatches = cmp.Or(l.TenantWatches, 10_000)
	cfg.Faults = cmp.Or(cfg.Faults, faults.New())
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.FoldTenant == nil {
		cfg.FoldTenant = func(tenant string) string { return tenant }
	}
	if cfg.TenantBytes == nil {
		cfg.TenantBytes = func(string) int64 { return 16 << 20 }
	}
	if cfg.ActivationRefused == nil {
		cfg.ActivationRefused = func(string) {}
	}
	if cfg.WatchRefused == nil {
		cfg.WatchRefused = func(string) {}
	}
	if cfg.KindsOfTopic == nil {
		cfg.KindsOfTopic = func(string) []string { return nil }
	}
	return shard.New(cfg)
}
