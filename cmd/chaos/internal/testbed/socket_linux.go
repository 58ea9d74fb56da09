package testbed

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"syscall"
)

// socketID is the struct inet_diag_sockid. See the manual page sock_diag(7).
type socketID struct {
	LocalPort, RemotePort [2]byte
	Local, Remote         [16]byte
	Interface             uint32
	Cookie                uint64
}

// socketQuestion is the struct inet_diag_req_v2, after its header.
type socketQuestion struct {
	Header           syscall.NlMsghdr
	Family, Protocol uint8
	_                [2]byte
	States           uint32
	ID               socketID
}

// socketAnswer is the struct inet_diag_msg, after its header.
type socketAnswer struct {
	Header syscall.NlMsghdr
	_      [4]byte
	ID     socketID
	_      [4]uint32
	Inode  uint32
}

const (
	sockDiagByFamily = 20
	noCookie         = ^uint64(0)
)

var errNoSocket = errors.New("the kernel knows no such socket, or lacks the module tcp_diag")

// otherEnd returns the socket at the other end of an IPv4 connection within this machine, in the
// notation of /proc/PID/fd. A search in /proc/net/tcp would take seconds on a busy machine.
func otherEnd(conn net.Conn) (string, error) {
	q := socketQuestion{Family: syscall.AF_INET, Protocol: syscall.IPPROTO_TCP}
	q.Header = syscall.NlMsghdr{
		Len: uint32(binary.Size(q)), Type: sockDiagByFamily, Flags: syscall.NLM_F_REQUEST,
	}
	q.ID.Cookie = noCookie
	q.ID.Local, q.ID.LocalPort = encodeAddress(conn.RemoteAddr())
	q.ID.Remote, q.ID.RemotePort = encodeAddress(conn.LocalAddr())
	question, err := binary.Append(nil, binary.NativeEndian, &q)
	if err != nil {
		return "", err
	}

	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC,
		syscall.NETLINK_INET_DIAG)
	if err != nil {
		return "", err
	}
	defer func() { _ = syscall.Close(fd) }()
	if _, err := syscall.Write(fd, question); err != nil {
		return "", err
	}
	answer := make([]byte, 1024)
	if _, err := syscall.Read(fd, answer); err != nil { // the kernel has answered during the write
		return "", err
	}

	var a socketAnswer
	if _, err := binary.Decode(answer, binary.NativeEndian, &a); err != nil {
		return "", err
	}
	if a.Header.Type != sockDiagByFamily || a.Inode == 0 {
		return "", errNoSocket
	}
	return fmt.Sprintf("socket:[%d]", a.Inode), nil
}

func encodeAddress(addr net.Addr) (host [16]byte, port [2]byte) {
	if at, ok := addr.(*net.TCPAddr); ok {
		copy(host[:], at.IP.To4())
		binary.BigEndian.PutUint16(port[:], uint16(at.Port))
	}
	return host, port
}
