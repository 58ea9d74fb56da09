//go:build !linux

package portlock

import (
	"fmt"
	"sync"
)

// locked has the ports that this process has reserved.
var locked sync.Map //nolint:gochecknoglobals // two callers must not get the same port

// lock reserves a port only within this process, because only Linux has abstract sockets.
func lock(port int) (unlock func(), err error) {
	if _, isTaken := locked.LoadOrStore(port, true); isTaken {
		return nil, fmt.Errorf("port %d is reserved", port)
	}
	return func() { locked.Delete(port) }, nil
}
