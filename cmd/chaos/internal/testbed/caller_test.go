//go:build linux

package testbed

import (
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
)

// A socket of n1 calls n2. The proxy needs no data to know the caller.
func TestFaultsOfCallsHaveADirection(t *testing.T) {
	for _, c := range []struct {
		name      string
		isNode    bool
		direction Direction
		isCut     bool
	}{
		{"calls from the node", true, From, true},
		{"calls to the node", true, To, false},
		{"both directions", true, Both, true},
		{"a client", false, Both, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := &Cluster{cfg: Config{Nodes: 2, Dir: t.TempDir()}, log: history.NewLog(nil)}
			cluster.nodes.Store(&[]*Node{})
			t.Cleanup(cluster.Close)
			for range 2 {
				if _, err := cluster.newNode(); err != nil {
					t.Fatal(err)
				}
			}
			n1 := cluster.Nodes()[0]
			n2 := cluster.Nodes()[1]
			var dialer net.Dialer
			if c.isNode {
				dialer.Control = shareSocketWith(n1)
			}
			greet(t, n2.rpc)

			cluster.SetCalls([]*Node{n1}, c.direction, proxy.Fault{Disconnect: true})
			conn, err := dialer.Dial("tcp", n2.rpcProxy.Addr())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			got, _ := io.ReadAll(conn)
			if isCut := len(got) == 0; isCut != c.isCut {
				t.Errorf("got %q, want a cut: %v", got, c.isCut)
			}
		})
	}
}

// shareSocketWith lets a node run a program that has the socket of a dialer open.
func shareSocketWith(n *Node) func(_, _ string, c syscall.RawConn) error {
	return func(_, _ string, c syscall.RawConn) (err error) {
		var shared int
		c.Control(func(fd uintptr) { shared, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
		if err != nil {
			return err
		}
		socket := os.NewFile(uintptr(shared), "socket")
		defer socket.Close()
		n.cluster.prepare(&n.program, n.Name, "sleep", "600")
		n.SetStdout(socket)
		return n.program.Start()
	}
}

// greet sends a text to the first connection to an address.
func greet(t *testing.T, address string) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		if conn, err := l.Accept(); err == nil {
			io.WriteString(conn, "hello")
			conn.Close()
		}
	}()
}
