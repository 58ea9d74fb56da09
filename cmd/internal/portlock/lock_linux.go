package portlock

import (
	"fmt"
	"net"
)

// lock reserves a port until unlock is called. It fails if the port is already reserved.
func lock(port int) (unlock func(), err error) {
	l, err := net.Listen("unix", fmt.Sprintf("@tenantry-port-%d", port))
	if err != nil {
		return nil, err
	}
	return func() { _ = l.Close() }, nil
}
