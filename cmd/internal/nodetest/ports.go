package nodetest

import (
	"net"
	"strconv"
	"sync"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/portlock"
)

// Ports holds the ports of some programs. It is safe for concurrent use.
type Ports struct {
	mu       sync.Mutex
	releases []func()
}

// Reserve returns a host:port on loopback that is free for TCP and UDP. It is below the ephemeral
// ports. Otherwise a client that dials a stopped server could connect to itself and keep the port.
func (p *Ports) Reserve() (address string, err error) {
	const first, count = 10_000, 20_000
	port, release, err := portlock.Reserve(first, count)
	if err != nil {
		return "", err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.releases = append(p.releases, release)
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), nil
}

// Release gives up all ports.
func (p *Ports) Release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, release := range p.releases {
		release()
	}
	p.releases = nil
}

// FreeAddress reserves a host:port until the end of the test.
func FreeAddress(tb testing.TB) string {
	tb.Helper()
	ports := new(Ports)
	tb.Cleanup(ports.Release)
	address, err := ports.Reserve()
	if err != nil {
		tb.Fatal(err)
	}
	return address
}
