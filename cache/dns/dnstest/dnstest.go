// Package dnstest is internal to Tenantry. It gives a test the DNS of a pod: search domains, and a
// cache on the machine that outlasts the cluster's server. Go's real resolver asks it, in memory.
package dnstest

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// resolvConf has a first search domain that never works.
const resolvConf = "nameserver 127.0.0.1\nsearch broken.test shop.svc.cluster.test\n" +
	"options ndots:5 attempts:1\n"

// plainResolvConf has only the cluster's.
const plainResolvConf = "nameserver 127.0.0.1\nsearch shop.svc.cluster.test svc.cluster.test\n" +
	"options ndots:5 attempts:1\n"

// Pod answers lookups. The short name "service" leads to 127.0.0.1, and no other name exists.
type Pod struct {
	// IsDown makes the cluster's names fail. Bare names are still denied.
	IsDown atomic.Bool
}

// InPod runs the rest of a top-level test in a process of its own, because Go reads its search
// domains only from /etc/resolv.conf. It skips the test if the system has no namespaces for that.
func InPod(t *testing.T, test func(*Pod)) { t.Helper(); inPod(t, plainResolvConf, test) }

// InPodWithBrokenDomain is [InPod] with one more search domain, which comes first and always fails.
func InPodWithBrokenDomain(t *testing.T, test func(*Pod)) { t.Helper(); inPod(t, resolvConf, test) }

func inPod(t *testing.T, conf string, test func(*Pod)) {
	t.Helper()
	if !enter(t, conf) {
		return
	}
	p := new(Pod)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: p.dial}
	test(p)
}

func (p *Pod) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go p.serve(server)
	return client, nil
}

// serve answers one question. Over a stream, each message follows its length.
func (p *Pod) serve(conn net.Conn) {
	defer conn.Close()
	var length uint16
	if binary.Read(conn, binary.BigEndian, &length) != nil {
		return
	}
	text := make([]byte, length)
	var m dnsmessage.Message
	if _, err := io.ReadFull(conn, text); err != nil || m.Unpack(text) != nil {
		return
	}
	p.answer(&m)
	if text, err := m.Pack(); err == nil {
		_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...))
	}
}

func (p *Pod) answer(m *dnsmessage.Message) {
	m.Response = true
	m.RecursionAvailable = true
	q := m.Questions[0]
	name := q.Name.String()
	isOfCluster := strings.HasSuffix(name, ".cluster.test.")
	switch {
	case strings.HasSuffix(name, ".broken.test."), isOfCluster && p.IsDown.Load():
		m.RCode = dnsmessage.RCodeServerFailure
	case name != "service.shop.svc.cluster.test.":
		m.RCode = dnsmessage.RCodeNameError
	case q.Type == dnsmessage.TypeA:
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
		}}
	}
}
