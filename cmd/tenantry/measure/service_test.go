package measure

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
)

const (
	servedTenants = 100
	servedRate    = 1000 // requests per second
	servedCallers = 20
	servedFor     = 5 * time.Second // per iteration
)

// servedPaths are the most important critical reads of the specification, over REST.
var servedPaths = [...]string{
	"/api/credits/check/crm.leads.create", "/api/roles/sales-manager/permissions",
}

// BenchmarkBesideAHangingTenant compares the latency of a tenant's reads with and without another
// tenant whose origin hangs while a hundred callers read it. One read in ten needs the origin.
func BenchmarkBesideAHangingTenant(b *testing.B) {
	sample := samplewrapper.New(samplewrapper.Config{
		Tenants: servedTenants, Latency: 5 * time.Millisecond,
	})
	origin := nodetest.StartOrigin(b, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/api/tenants/tenant-0099/") {
			<-r.Context().Done()
			return
		}
		sample.ServeHTTP(w, r)
	}))
	c := newCaller(b, nodetest.Rig{Origin: origin}.Start(b).URL)
	read := func(i int) time.Duration {
		if i%10 == 0 { // a new key each time, so a miss
			key := fmt.Sprintf("none-%d-%d", i, time.Now().UnixNano())
			return c.took("/v1/tenants/123/entries/user/"+key, "123")
		}
		return c.took(servedPaths[i%len(servedPaths)], "123")
	}
	if testsize.IsLarge() {
		paced(read) // warm up
	}
	var alone, beside []float64
	for i := 0; b.Loop(); i++ {
		for _, hanging := range []bool{i%2 == 0, i%2 != 0} {
			if !hanging {
				alone = append(alone, percentileMs(paced(read), 99))
				continue
			}
			stop := c.hammer(100)
			beside = append(beside, percentileMs(paced(read), 99))
			stop()
		}
	}
	b.ReportMetric(0, "ns/op")
	reportPair(b, "p99-ms", median(slices.Clone(beside)), median(slices.Clone(alone)),
		median(ratiosOf(beside, alone)))
}

func ratiosOf(ours, yardstick []float64) (all []float64) {
	for i := range ours {
		all = append(all, ours[i]/yardstick[i])
	}
	return all
}

// caller sends REST requests to a node.
type caller struct {
	testing.TB
	url    string
	client *http.Client
}

func newCaller(b testing.TB, url string) *caller {
	tr := &http.Transport{MaxIdleConnsPerHost: 256}
	b.Cleanup(tr.CloseIdleConnections)
	return &caller{b, url, &http.Client{Transport: tr}}
}

// took sends a request and returns the time until the response.
func (c *caller) took(path, tenant string) time.Duration {
	begin := time.Now()
	if status := c.ask(c.Context(), path, tenant); status != http.StatusOK &&
		status != http.StatusNotFound {
		c.Errorf("%s of %s: %d", path, tenant, status)
	}
	return time.Since(begin)
}

// ask returns the status of the response, or 0 without one.
func (c *caller) ask(ctx context.Context, path, tenant string) (status int) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.url+path, nil)
	if err != nil {
		c.Error(err)
		return 0
	}
	req.Header.Set("X-Tenant-Id", tenant)
	res, err := c.client.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

// hammer reads the hanging tenant with several callers until stop, each at most ten times per
// second.
func (c *caller) hammer(callers int) (stop func()) {
	ctx, cancel := context.WithCancel(c.Context())
	var asking sync.WaitGroup
	for n := range callers {
		asking.Go(func() {
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()
			for i := 0; ; i++ {
				select {
				case <-tick.C:
					c.ask(ctx, fmt.Sprintf("/v1/tenants/tenant-0099/entries/user/u-%d-%d", n, i), "")
				case <-ctx.Done():
					return
				}
			}
		})
	}
	return func() { cancel(); asking.Wait() }
}

// paced makes calls at a constant rate, independent of their latency, and returns the latencies.
func paced(call func(i int) time.Duration) (all []time.Duration) {
	const each = servedRate * int(servedFor/time.Second) / servedCallers
	times := make([][each]time.Duration, servedCallers)
	var calling sync.WaitGroup
	for w := range servedCallers {
		calling.Go(func() {
			tick := time.NewTicker(time.Second * servedCallers / servedRate)
			defer tick.Stop()
			for i := range each {
				<-tick.C
				times[w][i] = call(i*servedCallers + w)
			}
		})
	}
	calling.Wait()
	for w := range times {
		all = append(all, times[w][:]...)
	}
	return all
}

func percentileMs(all []time.Duration, p int) float64 {
	slices.Sort(all)
	return all[len(all)*p/100].Seconds() * 1e3
}
