package postgres_test

import (
	"net"
	"syscall"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

func TestKeepalivesReachTheSocket(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	hosttest.Must(t, err)
	defer listener.Close()
	for _, c := range []struct {
		parameters          string
		level, option, want int
	}{
		{"", syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1},
		{"", syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, 15},
		{"keepalives=0&keepalives_idle=31", syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 0},
		{"keepalives_idle=31", syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, 31},
		{"keepalives_interval=7", syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, 7},
		{"keepalives_count=4", syscall.IPPROTO_TCP, syscall.TCP_KEEPCNT, 4},
	} {
		config, err := postgres.ParseURL("postgres://db/app?" + c.parameters)
		hosttest.Must(t, err)
		conn, err := config.DialFunc(t.Context(), "tcp", listener.Addr().String())
		hosttest.Must(t, err)
		raw, err := conn.(*net.TCPConn).SyscallConn()
		hosttest.Must(t, err)
		hosttest.Must(t, raw.Control(func(fd uintptr) {
			got, err := syscall.GetsockoptInt(int(fd), c.level, c.option)
			if err != nil || got != c.want {
				t.Errorf("%q: option %d is %d, error %v, want %d", c.parameters, c.option, got, err, c.want)
			}
		}))
		hosttest.Must(t, conn.Close())
	}
}
