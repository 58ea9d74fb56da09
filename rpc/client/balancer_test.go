package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
)

// emptyBalancer fails each request with an error, before or within a response, or with a status.
type emptyBalancer struct {
	status       int
	format, body string
	err          error
}

func (b emptyBalancer) RoundTrip(req *http.Request) (*http.Response, error) {
	req.Body.Close()
	if b.status == 0 {
		return nil, b.err
	}
	var body io.Reader = strings.NewReader(b.body)
	if b.err != nil {
		b.format = req.Header.Get("Content-Type")
		body = io.MultiReader(body, iotest.ErrReader(b.err))
	}
	return &http.Response{
		StatusCode: b.status, ProtoMajor: 2, Header: http.Header{"Content-Type": {b.format}},
		Body: io.NopCloser(body),
	}, nil
}

// wantOutage calls a method of each sort, with and without sessions.
func wantOutage(t *testing.T, config client.Config) {
	for _, config.NearCache = range []client.NearCache{{}, everyTenant} {
		c, ctx := new(logBuffer).client(t, config), t.Context()
		errs := map[string]error{"Watch": firstOfWatch(ctx, c)}
		_, errs["Allowed"] = c.Allowed(ctx, "acme", "leads.create", "ann")
		_, errs["Permits"] = c.WithCurrent().Permits(ctx, "acme", "leads.create", "ann")
		_, errs["Get"] = c.Get(ctx, "acme", "role", "rep")
		_, errs["Members"] = c.Members(ctx)
		_, errs["InvalidateKind"] = c.InvalidateKind(ctx, "acme", "role")
		_, errs["AuditTenant"] = c.AuditTenant(ctx, "acme", nil)
		for _, err := range c.Keys(ctx, "acme", "role") {
			errs["Keys"] = err
		}
		for method, err := range errs {
			if !isUnavailable(err) || errors.Is(err, context.Canceled) {
				t.Errorf("%s with copies of %q: %v", method, config.NearCache.Tenants, err)
			}
		}
	}
}

func TestBalancerWithoutNodes(t *testing.T) {
	faults := []error{
		syscall.ECONNRESET, syscall.EPIPE, io.ErrUnexpectedEOF, os.ErrDeadlineExceeded,
		errors.New("http2: server sent GOAWAY and closed the connection"),
	}
	for code := range strings.FieldsSeq("CANCEL NO_ERROR INTERNAL_ERROR ENHANCE_YOUR_CALM") {
		faults = append(faults, fmt.Errorf("stream error: stream ID 1; %s; received from peer", code))
	}
	all := []emptyBalancer{{err: io.EOF}}
	for _, err := range faults {
		all = append(all, emptyBalancer{err: err}, emptyBalancer{status: 200, body: "\x00", err: err})
	}
	for _, status := range []int{500, 502, 503, 504, 521} {
		all = append(all, emptyBalancer{status: status, format: "text/html"},
			emptyBalancer{status: status, format: "application/json", body: `{"message":"no upstream"}`})
	}
	for _, b := range all {
		t.Run(fmt.Sprint(b.status, b.format, b.err), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				wantOutage(t, client.Config{Nodes: []string{"http://balancer"}, Transport: b})
			})
		})
	}
}

func TestBalancerThatEndsConnections(t *testing.T) {
	for name, linger := range map[string]int{"close": -1, "reset": 0} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			go func() {
				for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
					conn.(*net.TCPConn).SetLinger(linger)
					conn.Close()
				}
			}()
			for _, scheme := range []string{"http://", "https://"} {
				wantOutage(t, client.Config{Nodes: []string{scheme + l.Addr().String()}, Timeout: time.Minute})
			}
		})
	}
}

func TestBalancerThatResetsStreams(t *testing.T) {
	abort := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	s := serve(t, http.HandlerFunc(abort), true, true)
	wantOutage(t, client.Config{Nodes: []string{s.URL}, TLS: trusting(s), Timeout: time.Minute})
}
