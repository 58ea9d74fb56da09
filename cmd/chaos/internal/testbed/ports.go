package testbed

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"

	"github.com/tenantry/tenantry/cmd/internal/portlock"
)

// ports are the ports of a cluster's processes. A port looks free while its process is down, so
// each has a lock that other runs on the machine respect.
type ports struct {
	mu      sync.Mutex
	unlocks []func()
}

// reserve returns a loopback port that is free for TCP and UDP. It is below the ephemeral ports.
// Otherwise a client that dials a stopped server could connect to itself and keep the port.
func (p *ports) reserve() (port string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for range 100 {
		number := 10_000 + rand.IntN(20_000)
		var unlock func()
		if unlock, err = portlock.Lock(number); err != nil {
			continue
		}
		p.unlocks = append(p.unlocks, unlock)
		port = strconv.Itoa(number)
		if err = tryPort(port); err == nil {
			return port, nil
		}
	}
	return "", err
}

func tryPort(port string) error {
	l, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		return err
	}
	c, err := net.ListenPacket("udp", "127.0.0.1:"+port)
	if err == nil {
		err = c.Close()
	}
	return errors.Join(err, l.Close())
}

func (p *ports) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, unlock := range p.unlocks {
		unlock()
	}
}
