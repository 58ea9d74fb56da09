package overload

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
)

// probeTimeout is the timeout of the Helm chart's readiness probe.
const probeTimeout = 2 * time.Second

// Probe asks each of some URLs for /readyz once a second. Each probe opens a new connection, like
// a Kubernetes probe.
func (b *Bed) Probe(ctx context.Context, urls []string, period time.Duration) *Result {
	transport := b.transport("http/1.1", probeTimeout)
	transport.DisableKeepAlives = true
	var sent atomic.Int64
	probe := func(ctx context.Context) error {
		url := urls[int(sent.Add(1))%len(urls)] + "/readyz"
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		status, body, err := exchange(transport, req)
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", status, body)
		}
		return err
	}
	return offer(ctx, []Phase{{float64(len(urls)), period}}, probeTimeout, probe)
}
