package testbed

import (
	"net"
	"sync"
	"time"
)

// senderOf returns the node that sends gossip datagrams from an address.
func (c *Cluster) senderOf(from net.Addr) (name string, ok bool) {
	for _, n := range c.Nodes() {
		if from.String() == n.gossip {
			return n.Name, true
		}
	}
	return "", false
}

// callerOf returns the node whose process has the other end of a connection, or "" for a client. It
// asks the kernel, because TLS hides the data. It reports false if the other end is closed.
func (c *Cluster) callerOf(conn net.Conn) (name string, ok bool) {
	socket, err := otherEnd(conn)
	if err != nil {
		return "", false
	}
	return c.sockets.owner(socket, c.Nodes()), true
}

// sockets remembers the open files of the nodes. Reading them takes milliseconds, and the start of
// a fault asks about hundreds of connections.
type sockets struct {
	mu     sync.Mutex
	owners map[string]string
	read   time.Time // when the last reading began
}

// owner returns the node that has a socket, or "". Callers that wait together share one reading.
// Otherwise new connections could arrive faster than they are identified.
func (s *sockets) owner(socket string, nodes []*Node) string {
	asked := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if name, ok := s.owners[socket]; ok || s.read.After(asked) {
		return name
	}
	s.read = time.Now()
	s.owners = make(map[string]string)
	for _, n := range nodes {
		for _, file := range n.openFiles() {
			s.owners[file] = n.Name
		}
	}
	return s.owners[socket]
}

// checkCallers returns an error if this machine cannot find the other end of a connection.
func checkCallers() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer func() { _ = l.Close() }()
	client, err := net.Dial("tcp", l.Addr().String()) //nolint:noctx // loopback answers at once
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	server, err := l.Accept()
	if err != nil {
		return err
	}
	defer func() { _ = server.Close() }()
	_, err = otherEnd(server)
	return err
}
