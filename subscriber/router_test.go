package subscriber

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// acknowledge answers HELLO as a master, and each PUBLISH, while isUp returns true.
func acknowledge(conn net.Conn, isUp func() bool) {
	defer conn.Close()
	replies := map[string]string{
		"hello":   "*2\r\n$4\r\nrole\r\n$6\r\nmaster\r\n",
		"publish": ":1\r\n",
	}
	for lines := bufio.NewScanner(conn); lines.Scan() && isUp(); {
		if reply, ok := replies[strings.ToLower(lines.Text())]; ok {
			_, _ = io.WriteString(conn, reply)
		}
	}
	_, _ = io.Copy(io.Discard, conn)
}

// withOutage runs a test with a publisher that has a connection. For d, the connections are silent
// if isSilent is set, and fail returns the error of each dial.
func withOutage(t *testing.T, d time.Duration, isSilent bool, fail func(context.Context) error,
	test func(t *testing.T, publish func() time.Duration)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now().Add(time.Millisecond)
		isOut := func() bool { return time.Since(began) >= 0 && time.Since(began) < d }
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			if isOut() && fail != nil {
				return nil, fail(ctx)
			}
			client, server := net.Pipe()
			go acknowledge(server, func() bool { return !isSilent || !isOut() })
			return client, nil
		}
		p, err := NewPublisher(Config{Dial: dial})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		publish := func() (at time.Duration) {
			if _, err := p.Publish(t.Context(), "a", "roles", []byte("{}")); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		publish()
		time.Sleep(time.Until(began))
		test(t, publish)
	})
}

func TestPublisherResumesWithinASecond(t *testing.T) {
	for name, fail := range map[string]func(context.Context) error{
		"silent connections": nil,
		"hanging connects":   func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		"refused connects":   func(context.Context) error { return io.EOF },
	} {
		t.Run(name, func(t *testing.T) {
			for d := 30 * time.Second; d < 35*time.Second; d += 300 * time.Millisecond {
				withOutage(t, d, true, fail, func(t *testing.T, publish func() time.Duration) {
					if late := publish() - d; late < 0 || late > time.Second {
						t.Errorf("published %v after an outage of %v", late, d)
					}
				})
			}
		})
	}
}

// After a minute, the name may have moved so long ago that no second doubt would cover an event.
func TestPublisherOutlastsDNSForAMinute(t *testing.T) {
	const outage = 5 * time.Minute
	fail := func(ctx context.Context) error {
		<-ctx.Done()
		return &net.DNSError{IsTimeout: true}
	}
	withOutage(t, outage, false, fail, func(t *testing.T, publish func() time.Duration) {
		var last time.Duration
		for at := publish(); at < outage; at = publish() {
			last = at
			time.Sleep(100 * time.Millisecond)
		}
		if (last - time.Minute).Abs() > 2*time.Second {
			t.Errorf("the last event left after %v", last)
		}
	})
}

func TestPublisherWaitsForSlowDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			if wakeup.Sleep(ctx, 2*time.Second) != nil {
				return nil, &net.DNSError{IsTimeout: true}
			}
			client, server := net.Pipe()
			go acknowledge(server, func() bool { return true })
			return client, nil
		}
		p, err := NewPublisher(Config{Dial: dial})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := p.Publish(ctx, "a", "roles", nil); err != nil {
			t.Error(err)
		}
	})
}

// distantConn delays each reply by a round trip.
type distantConn struct {
	net.Conn

	roundTrip time.Duration
	hasAsked  bool
}

func (c *distantConn) Write(data []byte) (int, error) {
	c.hasAsked = true
	return c.Conn.Write(data)
}

func (c *distantConn) Read(data []byte) (int, error) {
	if c.hasAsked {
		time.Sleep(c.roundTrip)
	}
	c.hasAsked = false
	return c.Conn.Read(data)
}

// selfSigned returns the settings of a server and of a client that trusts it.
func selfSigned(t *testing.T, version uint16) (server, client *tls.Config) {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{DNSNames: []string{"redis"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	server = &tls.Config{
		Certificates:           []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		MaxVersion:             version,
		SessionTicketsDisabled: true, // a pipe has no buffer for them
	}
	client = &tls.Config{ServerName: "redis", RootCAs: x509.NewCertPool()}
	client.RootCAs.AddCert(certificate)
	return server, client
}

// TLS, the login, and the events take more than a second together, but the server is never silent
// for that long.
func TestPublisherReachesADistantServer(t *testing.T) {
	for name, c := range map[string]struct {
		version   uint16
		roundTrip time.Duration
	}{
		"TLS 1.2, 300 ms": {tls.VersionTLS12, 300 * time.Millisecond},
		"TLS 1.3, 300 ms": {tls.VersionTLS13, 300 * time.Millisecond},
		"TLS 1.3, 900 ms": {tls.VersionTLS13, 900 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				serverTLS, clientTLS := selfSigned(t, c.version)
				dial := func(context.Context, string, string) (net.Conn, error) {
					client, server := net.Pipe()
					go acknowledge(tls.Server(server, serverTLS), func() bool { return true })
					return &distantConn{Conn: client, roundTrip: c.roundTrip}, nil
				}
				p, err := NewPublisher(Config{Dial: dial, TLS: clientTLS, Password: "secret"})
				if err != nil {
					t.Fatal(err)
				}
				defer time.Sleep(time.Second) // a delayed read ends
				defer p.Close()
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				if _, err := p.Publish(ctx, "a", "roles", nil); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
