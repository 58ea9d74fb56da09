package measure

import (
	"strconv"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// BenchmarkPage measures 20 questions in a row at an idle node. Denials need peeks, and current
// requests need proofs. Allowed ones need neither.
func BenchmarkPage(b *testing.B) {
	d := newGuideDatabase(b, 1, 1)
	decider := nodetest.NewDecider(b, d.StartDerived(1)[0])
	page := func(kind string) float64 {
		start := time.Now()
		for i := range 20 {
			req := &tenantryv1.AuthorizeRequest{
				Tenant: "1", UserId: "0", Operation: "docs.read", Current: kind == "current",
			}
			if kind == "denied" {
				req.Operation = "billing.part" + strconv.Itoa(i)
			}
			res, err := decider.Authorize(b.Context(), req)
			if err != nil || res.GetAllowed() == (kind == "denied") {
				b.Fatalf("%s: got %v, %v", kind, res, err)
			}
		}
		return time.Since(start).Seconds() * 1e3
	}
	page("denied") // loads the tenant

	took := make(map[string][]float64)
	for b.Loop() {
		for _, kind := range []string{"allowed", "denied", "current"} {
			<-time.After(testsize.Choose(0, 1500*time.Millisecond)) // the node rests
			took[kind] = append(took[kind], page(kind))
		}
	}
	b.ReportMetric(0, "ns/op")
	for kind, times := range took {
		b.ReportMetric(median(times), kind+"-ms")
	}
}
