package engine

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

func TestCautiousNodesFail(t *testing.T) {
	for _, c := range []struct {
		name     string
		age      time.Duration // of the answers that name the second node
		owners   []uint32      // of all tenants
		wantPass bool
	}{
		{"old answers from memory", time.Minute, []uint32{0, 1}, true},
		{"only young answers", 3 * time.Second, []uint32{0, 1}, false},
		{"old answers from the hot cache", time.Minute, []uint32{0, 2}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newTestRun(Scenario{})
			r.Settle = 10 * time.Second
			time.Sleep(time.Minute)
			time.AfterFunc(time.Second, func() {
				first := read(r.Log.Now(), r.Log.Now())
				first.By = 1
				second := first
				second.By = 2
				second.Age = c.age
				for range 100 {
					r.Log.Append([]history.Read{first, second})
				}
			})
			r.awaitProofs(t.Context(), 2, func(context.Context) (*tenantryv1.Ring, error) {
				members := []*tenantryv1.RingMember{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}
				return &tenantryv1.Ring{Members: members, Partitions: 1, Replicas: 2, Owners: c.owners}, nil
			})
			if missed := ProvenAgain(r, r.row(noFault)); (missed == "") != c.wantPass {
				t.Errorf("%s: missed %q", c.name, missed)
			}
		})
	}
}
