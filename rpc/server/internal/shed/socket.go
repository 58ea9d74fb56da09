package shed

import (
	"math"
	"net"
	"os"
	"syscall"
)

// control calls f with the file descriptor of a socket, unless it is closed or has none.
func control(socket any, f func(fd int)) {
	if s, ok := socket.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}

// stopListening makes the system refuse connections, also those in its queue. Only Linux can.
func stopListening(l *net.TCPListener) {
	control(l, func(fd int) { _ = syscall.Shutdown(fd, syscall.SHUT_RD) })
}

// listen undoes stopListening.
func listen(l *net.TCPListener) (err error) {
	control(l, func(fd int) {
		// A socket loses a port that the system has chosen, but still knows its number.
		if address, err := syscall.Getsockname(fd); err == nil {
			_ = syscall.Bind(fd, address) // fails if it still has the port
		}
		err = os.NewSyscallError("listen", syscall.Listen(fd, math.MaxInt32)) // the system has a maximum
	})
	return err
}

// peekBytes returns the first bytes that have arrived, and leaves them to the next read.
func peekBytes(c net.Conn) (first []byte) {
	control(c, func(fd int) {
		buffer := make([]byte, pileBytes)
		n, _, _ := syscall.Recvfrom(fd, buffer, syscall.MSG_PEEK)
		first = buffer[:max(n, 0)]
	})
	return first
}

// pollerProbe is a pipe that waits in line with the sockets. Go asks for ready sockets only when it
// has little else to do, so its run queue is short again and again, however many of them wait.
type pollerProbe struct{ from, to *os.File }

// pass returns when Go has noticed the sockets that are ready now. Without a pipe, as when the
// process has too many open files, it returns at once.
func (p *pollerProbe) pass() {
	if p.from == nil {
		p.from, p.to, _ = os.Pipe()
	}
	raw, err := p.from.SyscallConn()
	if err != nil {
		return
	}
	var message [1]byte
	isSent := false
	_ = raw.Read(func(fd uintptr) (isDone bool) {
		if isSent {
			_, _ = syscall.Read(int(fd), message[:])
			return true
		}
		isSent = true
		_, err := p.to.Write(message[:])
		return err != nil
	})
}

func (p *pollerProbe) close() {
	_, _ = p.from.Close(), p.to.Close() // both may be nil
	*p = pollerProbe{}
}
