package resp_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cache"
)

func TestStaleRepliesSaySoOrFail(t *testing.T) {
	h := serve(t, nil)
	fill(h.node)
	balance := fresh(`{"availableCredits":100}`) // it is 1.5 s old
	balance.State = cache.Stale
	h.node.Set("123", "credit-balance", "u1", balance)
	h.node.Set("123", "role", "gone", cache.Answer{State: cache.Stale, Absent: true})
	c := h.dial(t)
	for _, test := range []struct {
		command  string
		isAnswer bool
	}{
		{"TENANTRY.AUTHORIZE 123 leads.create u1", false},
		{"TENANTRY.AUTHORIZE 123 leads.create u1 ACCEPTSTALE 1000", false},
		{"TENANTRY.AUTHORIZE 123 leads.create u1 ACCEPTSTALE 2000", true},
		{"TENANTRY.AUTHORIZE 123 leads.create u1 QUANTITY 41", true}, // a no
		{"TENANTRY.CHECK 123 leads.create u1", false},
		{"TENANTRY.CHECK 123 leads.create u1 ACCEPTSTALE 999999999999999999", true},
		{"TENANTRY.AUTHORIZEMANY 123 u1 OPERATIONS other leads.create", false},
		{"TENANTRY.AUTHORIZEMANY 123 u1 ACCEPTSTALE 2000 OPERATIONS other leads.create", true},
		{"GET 123:role:stale", false},
		{"GET 123:role:gone", false},
		{"GET 123:credit-balance:u1", false},
		{"MGET 123:role:b 123:role:stale", false},
		{"EXISTS 123:role:stale", false},
		{"EXISTS 123:role:gone", false},
		{"STRLEN 123:role:stale", false},
		{"TYPE 123:role:stale", false},
		{"TENANTRY.GET 123:role:gone", false},
		{"TENANTRY.GET 123:role:stale", true},
		{"PTTL 123:role:stale", true},
		{"GET 123:user:stale", true},
		{"MGET 123:role:b 123:user:stale", true},
	} {
		c.send(test.command + "\r\n")
		got := c.reply()
		isRefused := strings.HasPrefix(got, "-TRYAGAIN") && strings.Contains(got, "stale")
		if isRefused == test.isAnswer || strings.HasPrefix(got, "-ERR") {
			t.Errorf("%s: got %s", test.command, got)
		}
	}
}
