package acceptance

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/gatewaytest"
)

// This file has the ways from the applications to the nodes, and from those to the database.

// front is the way from the applications to the nodes.
type front int

const (
	haproxy front = iota
	nginx
	allNodes
)

// startFront sets the addresses of the applications.
func (p *production) startFront() {
	switch p.front {
	case haproxy:
		p.startBalancer()
		p.addresses = []string{p.balancer.URL}
	case nginx:
		p.addresses = []string{p.startNginx()}
	case allNodes:
		for _, n := range p.nodes {
			p.addresses = append(p.addresses, n.URL)
		}
	}
	p.awaitReady()
}

// balancerConfig passes connections on to ready nodes. Like the probes of Kubernetes, its checks
// accept any certificate.
const balancerConfig = `defaults
  timeout connect 1s
  timeout check 5s
  timeout client 1m
  timeout server 1m
frontend status
  mode http
  bind %s
  monitor-uri /all-ready
  monitor fail if { nbsrv(nodes) lt %d }
listen nodes
  bind %s
  option httpchk GET /readyz
  default-server check check-ssl verify none inter 500ms fall 2 rise 1
`

func (p *production) startBalancer() {
	address := nodetest.FreeAddress(p.t)
	status := nodetest.FreeAddress(p.t)
	lines := []string{fmt.Sprintf(balancerConfig, status, len(p.nodes), address)}
	for _, n := range p.nodes {
		lines = append(lines, fmt.Sprintf("  server %s 127.0.0.1:%s port %s\n",
			n.Name, portOf(n.URL), portOf(n.Admin)))
	}
	file := nodetest.WriteFile(p.t, "haproxy.cfg", strings.Join(lines, ""))
	p.balancer = nodetest.Spawn(p.t, nil, "/usr/sbin/haproxy", "-db", "-n", "1000", "-f", file)
	p.balancer.URL = "https://" + address
	p.balancer.Admin = "http://" + status
}

// startNginx starts the proxy of docs/libraries.md, and returns its URL.
func (p *production) startNginx() string {
	address := nodetest.FreeAddress(p.t)
	block := strings.NewReplacer(
		"10.0.0.1:7070", strings.TrimPrefix(p.nodes[0].URL, "https://"),
		"10.0.0.2:7070", strings.TrimPrefix(p.nodes[1].URL, "https://"),
		"listen 443", "listen "+address, "grpc://", "grpcs://",
		"tenantry.pem", p.path("node.pem"), "tenantry.key", p.path("node.key"),
	).Replace(nodetest.ManualBlock(p.t, "libraries.md", "```nginx"))
	gatewaytest.SpawnNginx(p.t, block)
	nodetest.Until(p.t, "nginx listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return "https://" + address
}

// The states of a link.
const (
	passing  = iota
	refusing // as after a wrong rule in pg_hba.conf
	dropping // as behind a firewall
)

// link is one node's way to the database.
type link struct {
	mu    sync.Mutex
	state int
	conns []net.Conn // both sides of each connection since the last change
}

// startLink returns the URL of the database behind a new link.
func (p *production) startLink() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	p.must(err)
	l := new(link)
	p.links = append(p.links, l)
	p.t.Cleanup(func() {
		listener.Close()
		l.set(refusing)
	})
	database := fmt.Sprint("127.0.0.1:", p.primary.Port)
	go func() {
		for node, err := listener.Accept(); err == nil; node, err = listener.Accept() {
			l.connect(node, database)
		}
	}()
	return strings.Replace(p.nodesURL, database, listener.Addr().String(), 1)
}

func (l *link) connect(node net.Conn, address string) {
	database, err := net.Dial("tcp", address)
	if err != nil {
		node.Close()
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, node, database)
	if l.state == refusing {
		l.closeAll()
	}
	go l.copy(node, database)
	go l.copy(database, node)
}

func (l *link) copy(to, from net.Conn) {
	io.Copy(linkWriter{l, to}, from)
	to.Close()
}

// linkWriter loses all bytes while its link drops them.
type linkWriter struct {
	*link

	to net.Conn
}

func (w linkWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	isDropping := w.state == dropping
	w.mu.Unlock()
	if isDropping {
		return len(b), nil
	}
	return w.to.Write(b)
}

// set changes the state. Connections survive only the start of dropping.
func (l *link) set(state int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = state
	if state != dropping {
		l.closeAll()
	}
}

func (l *link) closeAll() {
	for _, conn := range l.conns {
		conn.Close()
	}
	l.conns = nil
}
