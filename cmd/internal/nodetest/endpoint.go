package nodetest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// Endpoint is an HTTP port of a node, with a client that may use it.
type Endpoint struct {
	URL    string
	Client *http.Client
}

// Get returns the body of a page, and an error unless its status is 200.
func (e Endpoint) Get(ctx context.Context, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, e.URL+path, nil)
	if err != nil {
		return "", err
	}
	res, err := e.Client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", req.URL, res.Status, body)
	}
	return string(body), err
}

// IsReady reports whether a load balancer would send requests to the node.
func (e Endpoint) IsReady(ctx context.Context) bool {
	_, err := e.Get(ctx, "/readyz")
	return err == nil
}

// Metrics returns each series by its name with labels, and the sum of a metric's series by the name
// alone. It needs the admin port.
func (e Endpoint) Metrics(ctx context.Context) (map[string]float64, error) {
	page, err := e.Get(ctx, "/metrics")
	if err != nil {
		return nil, err
	}
	all := make(map[string]float64)
	for line := range strings.Lines(page) {
		space := strings.LastIndex(line, " ") // a label may have spaces too
		if space < 0 || strings.HasPrefix(line, "#") {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[space:]), 64)
		if err != nil {
			return nil, fmt.Errorf("the metric %q: %w", line, err)
		}
		series := line[:space]
		name, _, hasLabels := strings.Cut(series, "{")
		all[name] += value
		if hasLabels {
			all[series] = value
		}
	}
	return all, nil
}

// AwaitWholeRing returns when each of some nodes has had a ring with as many members. It needs
// their rpc ports, and fails when ctx ends.
func AwaitWholeRing(ctx context.Context, nodes []Endpoint) error {
	const maxPause = 50 * time.Millisecond
	known := new(tenantryv1.Ring) // a large ring is costly to send
	for _, n := range nodes {
		service := tenantryv1connect.NewClusterServiceClient(n.Client, n.URL)
		isWhole := func() bool {
			res, err := service.GetRing(ctx, &tenantryv1.GetRingRequest{KnownEpoch: known.GetEpoch()})
			if res.GetEpoch() != known.GetEpoch() {
				known = res.GetRing()
			}
			return err == nil && len(known.GetMembers()) == len(nodes)
		}
		if !Await(ctx, maxPause, isWhole) {
			return fmt.Errorf("%s has no ring of %d nodes: %w", n.URL, len(nodes), ctx.Err())
		}
	}
	return nil
}

// Listens reports whether somebody accepts connections at a host:port.
func Listens(ctx context.Context, address string) bool {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}

// Await waits for a condition, and returns false if ctx ends first. Its pauses grow up to maxPause,
// which leaves the CPU to the servers.
func Await(ctx context.Context, maxPause time.Duration, condition func() bool) bool {
	for pause := time.Millisecond; !condition(); pause = min(2*pause, maxPause) {
		if wakeup.Sleep(ctx, pause) != nil {
			return false
		}
	}
	return true
}

// TokenTransport sends a token with each request.
type TokenTransport struct {
	*http.Transport

	// Token returns the present token. An empty one is not sent.
	Token func() string
}

// RoundTrip implements [http.RoundTripper].
func (t *TokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if token := t.Token(); token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return t.Transport.RoundTrip(r)
}
