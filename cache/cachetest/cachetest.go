// Package cachetest is for Tenantry's own tests. It completes the settings of a cache.
package cachetest

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
)

// New is [cache.New]. Each required field that is zero, except for Kinds and Origin, gets the value
// of a node without a configuration file. The cache logs nothing.
func New(cfg cache.Config) *cache.Cache {
	cfg.Bound = cmp.Or(cfg.Bound, 4*time.Second)
	cfg.ProofTTL = cmp.Or(cfg.ProofTTL, 3*time.Second)
	cfg.OriginTimeout = cmp.Or(cfg.OriginTimeout, 2500*time.Millisecond)
	cfg.DecisionTimeout = cmp.Or(cfg.DecisionTimeout, 2*time.Second)
	cfg.NodeBytes = cmp.Or(cfg.NodeBytes, 1<<30)
	cfg.Faults = cmp.Or(cfg.Faults, faults.New())
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Parse == nil {
		cfg.Parse = func(_ string, value []byte) string { return string(value) }
	}
	if cfg.TenantBytes == nil {
		cfg.TenantBytes = func(string) int64 { return 16 << 20 }
	}
	c := cache.New(cfg)
	c.SetPace(500)
	return c
}
