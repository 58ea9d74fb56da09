package portlock_test

import (
	"strconv"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/portlock"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

func TestLockRespectsRedistest(t *testing.T) {
	port, err := strconv.Atoi(redistest.FreePort(t))
	if err != nil {
		t.Fatal(err)
	}
	if unlock, err := portlock.Lock(port); err == nil {
		unlock()
		t.Errorf("locked port %d, which redistest has reserved", port)
	}
}
