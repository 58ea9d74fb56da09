package shed

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// inspect returns how long the newest bytes of a connection have waited, and whether its caller has
// closed it.
func inspect(c net.Conn) (waited time.Duration, hasLeft bool) {
	control(c, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			waited = time.Duration(info.Last_data_recv) * time.Millisecond
			hasLeft = info.State != unix.BPF_TCP_ESTABLISHED
		}
	})
	return waited, hasLeft
}

// unreadBytes returns how many bytes have arrived that nobody has read.
func unreadBytes(c net.Conn) (n int) {
	control(c, func(fd int) { n, _ = unix.IoctlGetInt(fd, unix.SIOCINQ) })
	return n
}

// queueLength returns how many connections wait until they are accepted.
func queueLength(l *net.TCPListener) (n int) {
	control(l, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			n = int(info.Unacked)
		}
	})
	return n
}
