package drain

import (
	"testing"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// A node that does not answer has not handed over its tenants.
func TestDrainKeepsTheLastCount(t *testing.T) {
	d := Drain{Left: 5}
	d.setState(&tenantryv1.Member{State: tenantryv1.Member_STATE_DRAINING, Unreachable: true})
	if d.Left != 5 {
		t.Errorf("%d tenants are left, want 5", d.Left)
	}
}
