package node

import (
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// TestReloadReplacesLimits checks that the limits of a tenant override the general ones.
func TestReloadReplacesLimits(t *testing.T) {
	n, own, reads := &Node{}, config.Size(1<<20), 2
	for _, test := range []struct {
		limits config.Limits
		bytes  int64
		reads  int
	}{
		{config.Limits{TenantBytes: 5, TenantOriginConcurrency: 6}, 5, 6},
		{config.Limits{
			TenantBytes: 7, TenantOriginConcurrency: 8,
			Overrides: map[string]config.Override{"other": {TenantBytes: &own}},
		}, 7, 8},
		{config.Limits{
			TenantBytes: 7, TenantOriginConcurrency: 8,
			Overrides: map[string]config.Override{"acme": {TenantBytes: &own}},
		}, 1 << 20, 8},
		{config.Limits{
			TenantBytes: 7, TenantOriginConcurrency: 8,
			Overrides: map[string]config.Override{"acme": {TenantOriginConcurrency: &reads}},
		}, 7, 2},
		{config.Limits{
			TenantBytes: 7, TenantOriginConcurrency: 8,
			Overrides: map[string]config.Override{
				"ac*": {TenantOriginConcurrency: &reads},
				"a*":  {TenantBytes: &own, TenantOriginConcurrency: new(int)},
				"b*":  {TenantBytes: new(config.Size)}, "acme": {TenantRequestsPerSecond: &reads},
			},
		}, 1 << 20, 2},
	} {
		n.limits.set(&test.limits)
		bytes, reads := n.limits.bytes("acme"), n.limits.originConcurrency("acme")
		if bytes != test.bytes || reads != test.reads {
			t.Errorf("%+v: %d bytes and %d reads, want %d and %d", test.limits, bytes, reads, test.bytes,
				test.reads)
		}
	}
}
