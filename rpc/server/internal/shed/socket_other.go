//go:build !linux

package shed

import (
	"net"
	"time"
)

// Only Linux tells the age of a connection. Elsewhere, its wait counts from when it is accepted.
func inspect(net.Conn) (waited time.Duration, hasLeft bool) { return 0, false }

func unreadBytes(c net.Conn) int { return len(peekBytes(c)) }

func queueLength(*net.TCPListener) int { return 0 }
