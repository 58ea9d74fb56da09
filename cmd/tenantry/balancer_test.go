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
	for name, serve := range map[string]func(*balancer, *fleet, net.Listener){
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
			b := &balancer{url: "https://" + l.Addr().String(), nodes: slices.Clone(f.nodes)}
			serve(b, f, l)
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
	return strings.TrimPrefix(b.nodes[b.turns%len(b.nodes)].URL, "https://")
}

func (b *balancer) spreadConnections(_ *fleet, l net.Listener) {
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

// spreadRequests ends TLS with the certificate of the nodes.
func (b *balancer) spreadRequests(f *fleet, l net.Listener) {
	var toNodes http.Protocols
	toNodes.SetHTTP2(true)
	silent := log.New(io.Discard, "", 0)
	trust := f.protection.Access.TLS.Clone() // the transport writes its protocols into it
	s := &http.Server{ErrorLog: silent, Handler: &httputil.ReverseProxy{
		Transport: &http.Transport{Protocols: &toNodes, TLSClientConfig: trust},
		ErrorLog:  silent,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "https"
			r.Out.URL.Host = b.next()
		},
	}}
	pair := f.protection.Certificate
	go func() { _ = s.ServeTLS(l, pair.Cert, pair.Key) }()
	f.Cleanup(func() { _ = s.Close() })
}
