package cache_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
)

// TestMain gives the tests inside of package cache the real reader and the defaults of a node. They
// cannot import those packages, which import cache.
func TestMain(m *testing.M) {
	cache.NewReader = func(s cache.FakeService, timeout time.Duration) cache.Origin {
		return origintest.New(s, origin.Config{Timeout: timeout})
	}
	cache.NewWithDefaults = cachetest.New
	m.Run()
}
