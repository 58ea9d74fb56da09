//go:build !linux

package shed

import (
	"net"
	"time"
)

// Only Linux tells the age of a connection. Elsewhere, none is late.
func inspect(net.Conn) (waited time.Duration, hasLeft bool) { return 0, false }

func unreadBytes(c net.Conn) int { return len(peekBytes(c)) }

func queueLength(*net.TCPListener) int { return 0 }
