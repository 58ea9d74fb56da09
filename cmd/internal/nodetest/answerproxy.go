package nodetest

import (
	"bufio"
	wire "encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// AnswerProxy records the size of each answer of a server, up to its ReadyForQuery.
type AnswerProxy struct {
	mu    sync.Mutex
	sizes []int
}

// StartAnswerProxy returns a proxy, and the URL through it for a node.
func StartAnswerProxy(tb testing.TB, s *postgrestest.Server, database string) (*AnswerProxy,
	string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	var running sync.WaitGroup
	tb.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	p, server := new(AnswerProxy), fmt.Sprint("127.0.0.1:", s.Port)
	running.Go(func() {
		for {
			node, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { p.forward(node, server) })
		}
	})
	return p, strings.Replace(s.URL("tenantry", database), server, listener.Addr().String(), 1)
}

// Total returns the bytes of all recorded answers.
func (p *AnswerProxy) Total() (sum int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, size := range p.sizes {
		sum += size
	}
	return sum
}

func (p *AnswerProxy) forward(node net.Conn, address string) {
	defer node.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		io.Copy(server, node)
		server.Close()
	}()
	messages := bufio.NewReader(io.TeeReader(server, node))
	for size := 0; ; {
		var header [5]byte // the type, and a length that includes itself
		if _, err := io.ReadFull(messages, header[:]); err != nil {
			return
		}
		length := int(wire.BigEndian.Uint32(header[1:]))
		messages.Discard(length - 4)
		size += 1 + length
		if header[0] == 'Z' {
			p.mu.Lock()
			p.sizes = append(p.sizes, size)
			p.mu.Unlock()
			size = 0
		}
	}
}

// Next returns the sizes of the next n answers.
func (p *AnswerProxy) Next(t *testing.T, n int) (sizes []int) {
	p.mu.Lock()
	p.sizes = nil
	p.mu.Unlock()
	Until(t, "the node polls", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		sizes = slices.Clone(p.sizes)
		return len(sizes) >= n
	})
	return sizes[:n]
}
