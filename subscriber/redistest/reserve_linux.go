package redistest

import (
	"fmt"
	"net"
	"testing"
)

// reserve keeps other tests from choosing a port, also while its server is down. The lock is an
// abstract socket, which ends with the process.
func reserve(t testing.TB, port uint32) bool {
	l, err := net.Listen("unix", fmt.Sprintf("@tenantry-port-%d", port))
	if err == nil {
		t.Cleanup(func() { _ = l.Close() })
	}
	return err == nil
}
