package portlock_test

import (
	"strconv"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/portlock"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

func TestReserveRespectsRedistest(t *testing.T) {
	port, err := strconv.Atoi(redistest.FreePort(t))
	if err != nil {
		t.Fatal(err)
	}
	if _, release, err := portlock.Reserve(port, 1); err == nil {
		release()
		t.Errorf("locked port %d, which redistest has reserved", port)
	}
}
