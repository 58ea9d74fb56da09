package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/rpc"
)

// A pipeline decides equal commands once, and reads ahead into a transaction that may never run.
func TestEachCommandHasOneRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		owner, beside := startOwner(t)
		owner.Set("t", "user-status", "ann", fresh(`{"status":"active","roles":["rep"]}`))
		owner.Set("t", "role", "rep", fresh(`{"permissions":["a"]}`))
		c := serveInBubble(t, func(c *rpc.Config) {
			beside(c)
			c.DecisionLog = rpc.DecisionLog{
				Level: func() string { return "all" }, Writer: &log,
				Format: func(line []byte, r *rpc.DecisionRecord) []byte {
					return fmt.Appendf(line, "%s %s %s %s%s", r.Via, r.Operation, r.Outcome, r.Role, r.Roles)
				},
			}
		}).dial(t)
		commands := []string{
			"TENANTRY.AUTHORIZE t a ann SKIPCREDITS", "TENANTRY.AUTHORIZE t a ann SKIPCREDITS",
			"MULTI", "TENANTRY.AUTHORIZE t never ann SKIPCREDITS", "DISCARD",
			"MULTI", "TENANTRY.AUTHORIZE t b ann SKIPCREDITS", "EXEC",
			"TENANTRY.CHECK t price", "TENANTRY.CHECK t c ann", "GET t:role:rep",
			"TENANTRY.AUTHORIZEMANY t ann SKIPCREDITS OPERATIONS d a",
		}
		c.send(strings.Join(commands, "\r\n") + "\r\n")
		for range commands {
			c.reply()
		}
		want := []string{
			"redis a yes rep[]", "redis a yes rep[]", "redis b no [rep]", "redis c no []",
			"redis d no [rep]", "redis a yes rep[]", "",
		}
		if diff := cmp.Diff(want, strings.Split(log.String(), "\n")); diff != "" {
			t.Errorf("records (-want +got):\n%s", diff)
		}
	})
}
