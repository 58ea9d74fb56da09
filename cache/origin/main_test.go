package origin_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
)

// TestMain serves the tests inside of package origin, which cannot import origintest.
func TestMain(m *testing.M) {
	origin.NodeDefaults = origintest.WithDefaults
	goleak.VerifyTestMain(m)
}
