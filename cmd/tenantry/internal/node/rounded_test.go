package node_test

import (
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// The origin suspends a user, and the event has the user's ID as it comes out of a double.
func TestRoundedIDSuspendsItsUser(t *testing.T) {
	const ann, bob = "653247040368672769", "653247040368672800" // Bob's ID is Ann's, rounded
	for _, c := range []struct {
		name      string
		users     []string
		suspended string
		key       string
		isRefused bool
	}{
		{"Lua", []string{ann}, ann, "6.5324704036867e+17", true},
		{"JavaScript", []string{ann}, ann, bob, true},
		{"JavaScript, then a string", []string{ann}, ann, `"` + bob + `"`, true},
		{"the digits of the double", []string{ann}, ann, "653247040368672768", true},
		{"an exact ID that looks rounded", []string{bob}, bob, bob, false},
		{"a rounded ID that names a second user", []string{ann, bob}, ann, bob, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStack(t, redistest.Start(t), patient, node.WithoutAudits)
			var isSuspended atomic.Bool
			document := func(user string) string {
				status := "active"
				if user == c.suspended && isSuspended.Load() {
					status = "suspended"
				}
				return fmt.Sprintf(`{"userId":%s,"status":%q,"roles":[]}`, user, status)
			}
			s.origin.replace(func(w http.ResponseWriter, r *http.Request) {
				var list []string
				switch folder, last := path.Split(r.URL.Path); {
				case strings.HasSuffix(folder, "/user-status/"):
					fmt.Fprint(w, document(last))
					return
				case last == "user-status":
					for _, user := range c.users {
						list = append(list, document(user))
					}
				}
				fmt.Fprintf(w, "[%s]", strings.Join(list, ","))
			})
			has := func(status string) bool {
				a := s.get("/v1/tenants/acme/entries/user-status/"+c.suspended, "")
				return strings.Contains(a.body, status)
			}
			s.until("the tenant is live", func() bool {
				return has("active") && s.ready() && s.node.TenantState("acme") == "live"
			})

			isSuspended.Store(true)
			s.publishEvent("crm:acme:users", `{"data":{"userId":`+c.key+`,"status":"suspended","roles":[]}}`)
			s.until("the user is suspended", func() bool { return has("suspended") })

			refusals := s.metric(`tenantry_events_total{effect="refused",kind="",reason="bad_key"}`)
			isNamed := strings.Contains(s.logs.String(), "rounded")
			if (refusals == "1") != c.isRefused || isNamed != c.isRefused {
				t.Errorf("%s refusals, and the log has:\n%s", refusals, s.logs)
			}
		})
	}
}
