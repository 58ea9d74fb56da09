package subscriber

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// silentConfig dials a server that never answers, from a process with the given wait for a CPU.
func silentConfig(cpuWait time.Duration) Config {
	return Config{
		Connections: 1, TLS: &tls.Config{MinVersion: tls.VersionTLS12},
		CPUWait: func() time.Duration { return cpuWait },
		Dial: func(context.Context, string, string) (net.Conn, error) {
			client, _ := net.Pipe()
			return client, nil
		},
	}
}

func TestWhoIsBlamedForASilentServer(t *testing.T) {
	for cpuWait, isOwn := range map[time.Duration]bool{
		100 * time.Millisecond: false, time.Second: true,
	} {
		synctest.Test(t, func(t *testing.T) {
			s, err := New(silentConfig(cpuWait), fakeKinds{}, &recorder{}, slog.New(slog.DiscardHandler),
				nil)
			if err != nil {
				t.Fatal(err)
			}
			c := s.conns[0]
			_, err = c.runAttachment(t.Context())
			if strings.Contains(err.Error(), "lacked CPU time") != isOwn ||
				strings.Contains(err.Error(), "has no TLS") == isOwn {
				t.Errorf("with a wait of %v: %v", cpuWait, err)
			}

			began := time.Now()
			link := &endpointLink{redisLink: &redisLink{
				redisPubSub: &redisPubSub{redisConn: &redisConn{cfg: s.cfg}},
			}}
			link.checked.Store(&began)
			link.prompt.Store(&began)
			link.slow.Store(&began)
			a := newAttachment(c, link)
			a.beatState.Store(beatSubscribed)
			c.current.Store(a)
			s.checkAddress(t.Context(), s.cfg.firstCheckTimeout())
			if isWeak := link.failure.Load() != nil; isWeak == isOwn {
				t.Errorf("with a wait of %v, a check that timed out weakens the proofs: %t", cpuWait, isWeak)
			}
		})
	}
}

type wrongPassError struct{}

func (wrongPassError) Error() string { return "WRONGPASS invalid username-password pair" }
func (wrongPassError) RedisError()   {}

func TestOnlyARefusedLoginBlamesThePassword(t *testing.T) {
	for failure, want := range map[error]bool{
		wrongPassError{}: true, os.ErrDeadlineExceeded: false, io.EOF: false, nopermError{}: false,
	} {
		if got := suspectsOf(failure); strings.Contains(got, "password") != want {
			t.Errorf("after %v: check %s", failure, got)
		}
	}
}
