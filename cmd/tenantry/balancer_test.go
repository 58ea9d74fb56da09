package main

import (
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"testing"
)

// balancer is one address for some nodes, which take turns.
type balancer struct {
	url string

	mu    sync.Mutex
	nodes []*fleetNode
	turns int
}

// withEachBalancer runs a test with two replicas behind each kind of balancer.
func withEachBalancer(t *testing.T, test func(*fleet, *balancer)) {
	t.Helper()
	for name, serve := range map[string]func(*balancer, *testing.T, net.Listener){
		"by connection": (*balancer).spreadConnections, "by request": (*balancer).spreadRequests,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleetOn(t, noRedis, 2)
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close() })
			b := &balancer{url: "http://" + l.Addr().String(), nodes: slices.Clone(f.nodes)}
			serve(b, t, l)
			test(f, b)
		})
	}
}

// use sends new work to these nodes. Open connections and streams stay.
func (b *balancer) use(nodes ...*fleetNode) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.nodes = slices.Clone(nodes)
}

func (b *balancer) next() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.turns++
	return strings.TrimPrefix(b.nodes[b.turns%len(b.nodes)].URL, "http://")
}

func (b *balancer) spreadConnections(_ *testing.T, l net.Listener) {
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", b.next())
			if err != nil {
				_ = in.Close()
				continue
			}
			go pipe(in, out)
			go pipe(out, in)
		}
	}()
}

func (b *balancer) spreadRequests(t *testing.T, l net.Listener) {
	var toNodes http.Protocols
	toNodes.SetUnencryptedHTTP2(true)
	fromClients := toNodes
	fromClients.SetHTTP1(true)
	s := &http.Server{Protocols: &fromClients, Handler: &httputil.ReverseProxy{
		Transport: &http.Transport{Protocols: &toNodes},
		ErrorLog:  log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = b.next()
		},
	}}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
}
