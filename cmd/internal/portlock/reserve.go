package portlock

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
)

// Reserve locks one of count ports from first on, until release is called. The port is free on
// loopback, for TCP and UDP.
func Reserve(first, count int) (port int, release func(), err error) {
	start := rand.IntN(count)
	for i := range count {
		port = first + (start+i)%count
		release, err = lock(port)
		if err != nil {
			continue
		}
		if err = try(port); err == nil {
			return port, release, nil
		}
		release()
	}
	return 0, nil, fmt.Errorf("no port is free: %w", err)
}

func try(port int) error {
	address := fmt.Sprint("127.0.0.1:", port)
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	c, err := net.ListenPacket("udp", address)
	if err == nil {
		err = c.Close()
	}
	return errors.Join(err, l.Close())
}
