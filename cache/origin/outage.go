package origin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// IsDown reports whether the service or the database fails as a whole, and not only for some
// tenants. That lasts until a read gets a response, or none has failed for outageMemory.
func (r *Reader) IsDown() bool { return isDown(r.guard) || isDown(r.database) }

func isDown(g *guard.Guard) bool {
	return g.IsDown() && time.Since(g.LastContact().At) < outageMemory
}

// Refusal implements [cache.Origin].
func (r *Reader) Refusal(tenant string, kind *cache.Kind) error {
	return r.guardOf(kind).Refusal(guard.Route{Tenant: tenant, Kind: kind.ID})
}

// outageMemory is how long an outage counts. Without reads, a breaker stays open after the origin
// has recovered.
const outageMemory = time.Minute

// Degraded returns texts for operators: that the service does not answer, and that lookups of its
// name fail. The reader keeps its connections during the latter.
func (r *Reader) Degraded() (texts []string) {
	last := r.guard.LastContact()
	if r.base != nil && last.IsOutage && time.Since(last.At) < outageMemory {
		texts = append(texts,
			fmt.Sprintf("the origin does not answer at %s: %.200s", r.base.Host, last.Err))
	}
	if err := r.transport.dialer.lookupError(); err != nil {
		texts = append(texts, "cannot look up the origin, keeping open connections: "+err.Error())
	}
	return texts
}

// HasJustResponded reports whether the last read got a response, within [Config.Timeout] from now.
func (r *Reader) HasJustResponded() bool {
	last := r.guard.LastContact()
	return last.Err == nil && time.Since(last.At) < r.cfg.Timeout
}

// Responds reports whether the service responds at all. Without a service, it returns true. If no
// read shows the answer, it sends HEAD to the last URL that worked, or else to [Config.URL].
// Any status will do except 502 to 504, which a proxy sends in place of the service.
func (r *Reader) Responds(ctx context.Context) bool {
	if r.base == nil || r.HasJustResponded() {
		return true
	}
	toBase := &http.Request{URL: r.base, Header: http.Header{"User-Agent": {"tenantry"}}}
	req := cmp.Or(r.answered.Load(), toBase).Clone(ctx)
	req.Method = http.MethodHead
	resp, err := r.transport.RoundTrip(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return statusError(resp.StatusCode).Trouble() != guard.Unavailable
}
