package subscriber

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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
			if !sleep(ctx, 2*time.Second) {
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
