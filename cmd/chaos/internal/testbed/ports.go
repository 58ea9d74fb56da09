package testbed

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// ports are the ports of a cluster's processes. A port looks free while its process is down, so
// each has a lock that other runs on the machine respect: an abstract socket.
type ports struct {
	mu    sync.Mutex
	locks []net.Listener
}

// reserve returns a loopback port that is free for TCP and UDP. It is below the ephemeral ports.
// Otherwise a client that dials a stopped server could connect to itself and keep the port.
func (p *ports) reserve() (port string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for range 100 {
		port = strconv.Itoa(10_000 + rand.IntN(20_000))
		var lock net.Listener
		if lock, err = net.Listen("unix", "@tenantry-port-"+port); err != nil {
			continue
		}
		p.locks = append(p.locks, lock)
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
	for _, lock := range p.locks {
		_ = lock.Close()
	}
}
