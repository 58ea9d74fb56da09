package testbed

import (
	"context"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// BareCommand is the command of this binary that calls [ServeBare].
const BareCommand = "bare"

// BareNamespace is the namespace of the channels that a bare server subscribes to.
const BareNamespace = "bare"

// StartBare starts a process with a bare server. It returns the host and port.
func (c *Cluster) StartBare(ctx context.Context) (addr string, err error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	addr, err = c.ports.Reserve()
	if err != nil {
		return "", err
	}
	c.prepare(&c.bare, "bare", self, BareCommand, addr, c.redis.at)
	return addr, serve(ctx, &c.bare, addr)
}

// ServeBare serves with net/http alone: 2 MB for paths with "history", 1 MB for paths with
// "entries", and a short text for all others. It receives events and ignores them.
func ServeBare(ctx context.Context, addr, redisAddr string) error {
	bus := redis.NewClient(&redis.Options{Addr: redisAddr})
	defer func() { _ = bus.Close() }()
	events := bus.PSubscribe(ctx, BareNamespace+":*")
	go func() {
		for _, err := events.Receive(ctx); err == nil; _, err = events.Receive(ctx) {
			continue
		}
	}()
	large := strings.Repeat("x", 2_000_000)
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	s := &http.Server{
		Addr: addr, Protocols: protocols, ReadHeaderTimeout: time.Minute,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			size := 100
			switch {
			case strings.Contains(r.URL.Path, "history"):
				size = len(large)
			case strings.Contains(r.URL.Path, "entries"):
				size = len(large) / 2
			}
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, large[:size])
		}),
	}
	return s.ListenAndServe()
}
