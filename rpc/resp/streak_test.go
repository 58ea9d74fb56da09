package resp_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/rpc"
)

// A streak begins only with GET or get. So Get shows the replies and counts of single commands.
func TestStreaksAnswerLikeSingleCommands(t *testing.T) {
	t.Parallel()
	choices := []string{
		"GET 123:role:a", "GET 123:role:a", "GET 123:role:A", "GET 123:role:b:c", "GET {123}:role:a",
		"GET 123:role:", "GET 123:role:..", "GET 123:role:\xff", "GET 123:role:miss", "GET 123:role",
		"GET 123:user:a", "GET acme:role:a", "GET ACME:role:a", "GET limited:role:a", "AUTH one",
		"AUTH two", "MULTI; GET 123:role:a; EXEC",
	}
	play := func(get string) (replies []string, counts map[string]float64) {
		tokens := &callers{tokens: map[string][]string{"one": {"123", "limited"}, "two": {"acme"}}}
		h := serve(t, func(c *rpc.Config) {
			c.Authenticate, c.Names.FoldTenant = tokens.authenticate, strings.ToLower
			c.Names.FoldKey = func(_, key string) string { return strings.ToLower(key) }
			c.Limits.TenantRate = func(tenant string) (int, int) {
				return strings.Count(tenant, "limited"), 1000
			}
		})
		for _, name := range []string{
			"123:role:a", "123:role:b:c", "123:role:..", "123:user:a", "acme:role:a", "limited:role:a",
		} {
			k := strings.SplitN(name, ":", 3)
			h.node.Set(k[0], k[1], k[2], fresh(name))
		}
		c, r := h.dial(t), rand.New(rand.NewPCG(1, 2))
		for range 100 {
			commands := make([]string, 8)
			for i := range commands {
				commands[i] = strings.ReplaceAll(choices[r.IntN(len(choices))], "GET", get)
			}
			replies = append(replies, c.pipeline(strings.Join(commands, "; ")))
		}
		counts = map[string]float64{"reads from memory": float64(len(h.node.CachedReads()))}
		families, _ := h.registry.Gather()
		for _, f := range families {
			for _, m := range f.GetMetric() {
				counts[f.GetName()] += m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
			}
		}
		return replies, counts
	}
	got, gotCounts := play("GET")
	want, wantCounts := play("Get")
	if diff := cmp.Diff(want, got) + cmp.Diff(wantCounts, gotCounts); diff != "" {
		t.Error(diff)
	}
}
