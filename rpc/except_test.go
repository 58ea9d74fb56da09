package rpc_test

import (
	"testing"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
)

func TestOlderLibraryDecidesFromNoException(t *testing.T) {
	inSession(t, func(c *rpc.Config) {
		c.Decisions = handlertest.Deciding(rpc.DecisionOptions{Exceptions: true})
	}, func(s *rawSession) {
		expect := func(req *tenantryv1.SessionRequest, want tenantryv1.Freshness_State, isKept bool) {
			s.Helper()
			s.stream.Send(req)
			res, err := s.stream.Receive()
			if err != nil {
				s.Fatal(err)
			}
			m := res.GetEvents()[0].GetResult()
			if m.Result.Value == nil || m.Result.Freshness.State != want || (m.KeepMs > 0) != isKept {
				s.Errorf("got %v, want %v, kept %v", m, want, isKept)
			}
		}
		req := readsOf("t", "a")
		req.Rules = 3
		s.node.Set("t", "role", "a", lasting(`{"except":[]}`))
		expect(req, tenantryv1.Freshness_FRESH, true)

		time.Sleep(time.Second)
		s.node.Publish("t", "role", "a", lasting(`{"except":["crm.Delete"]}`))
		s.want("drop t a")
		time.Sleep(time.Second)
		expect(req, tenantryv1.Freshness_PROVISIONAL, false)
		req.Reads[0].Keep = false
		expect(req, tenantryv1.Freshness_FRESH, false)
		req.Reads[0].Keep, req.Rules = true, 4
		expect(req, tenantryv1.Freshness_FRESH, true)
	})
}
