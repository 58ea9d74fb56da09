package nodetest

import (
	"context"
	"crypto/tls"
	"net/http"
	"testing"
	"time"

	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
)

// NewClient returns a client of the Go library, which closes at the end of the test.
func NewClient(tb testing.TB, cfg client.Config) *client.Client {
	tb.Helper()
	c, err := client.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

// MaxCallers is the number of concurrent calls for which a [Decider] keeps connections.
const MaxCallers = 200

// Decider asks a node for decisions, without the library.
type Decider = tenantryv1connect.EntitlementServiceClient

// NewDecider returns a decider for a node.
func NewDecider(tb testing.TB, n *Process) Decider {
	transport := &http.Transport{MaxIdleConnsPerHost: MaxCallers}
	tb.Cleanup(transport.CloseIdleConnections)
	c := &http.Client{Transport: transport, Timeout: time.Minute}
	return tenantryv1connect.NewEntitlementServiceClient(c, n.URL)
}

// Fetch returns the body of a page, and an error unless its status is 200. It leaves no connection
// open.
func Fetch(url string) (string, error) { return Access{}.Fetch(url) }

// Access opens a protected port. Both fields are optional.
type Access struct {
	TLS   *tls.Config
	Token string
}

// NewClient is [NewClient] for a protected port.
func (a Access) NewClient(tb testing.TB, cfg client.Config) *client.Client {
	tb.Helper()
	cfg.TLS = a.TLS
	if a.Token != "" {
		cfg.Token = client.StaticToken(a.Token)
	}
	return NewClient(tb, cfg)
}

// Fetch is [Fetch] for a protected port.
func (a Access) Fetch(url string) (string, error) {
	return a.endpoint(url).Get(context.Background(), "")
}

// endpoint returns a port with a client that leaves no connection open.
func (a Access) endpoint(url string) Endpoint {
	transport := &TokenTransport{
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: a.TLS},
		Token:     func() string { return a.Token },
	}
	return Endpoint{URL: url, Client: &http.Client{Transport: transport, Timeout: patience}}
}

// Answers reports whether a page has status 200.
func Answers(url string) bool {
	_, err := Fetch(url)
	return err == nil
}
