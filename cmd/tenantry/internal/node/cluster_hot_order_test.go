package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"
)

// These tests mix decisions and plain reads, whose answers overtake the feed and each other.

func (h *hotCluster) entry(path string) reply {
	return h.send(h.tenant, "/v1/tenants/"+h.tenant+"/entries/"+path, "")
}

// removeVersions loads the tenant again, from documents without versions.
func (h *hotCluster) removeVersions() {
	version := regexp.MustCompile(`"version":\d+,`)
	h.service.failFor(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = ""
		r.Header.Del("If-None-Match")
		recorded := httptest.NewRecorder()
		h.service.ServeHTTP(recorded, r)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(recorded.Code)
		w.Write(version.ReplaceAll(recorded.Body.Bytes(), nil))
	}, h.nodes...)
	h.dropAt(h.front)
	h.authorize(0, 1, "")
	time.Sleep(10 * time.Second)
}

// An empty wallet is filled, and emptied again. The first change is still on its way. A change of
// the status would not show this, because the owner holds a grant back until it has settled.
func TestValueThatChangesBackKeepsItsCopy(t *testing.T) {
	t.Parallel()
	for name, ask := range map[string]func(*hotCluster) reply{
		"a decision": func(h *hotCluster) reply { return h.authorize(0, 1, "&current=true") },
		"a batch":    func(h *hotCluster) reply { return h.authorizeMany(0, "&current=true", 1) },
		"a read":     func(h *hotCluster) reply { return h.entry("credit-balance/u0?current=true") },
	} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, unaudited, 1, func(h *hotCluster) {
				atOwner := *h
				atOwner.front = h.owner
				setCredits := func(credits int) {
					h.service.edit(h.tenant, func(t *crmTenant) { t.users[0].credits = credits })
					atOwner.entry("credit-balance/u0?maxAge=0s")
					time.Sleep(10 * time.Millisecond)
				}
				h.removeVersions()
				h.heatUser(0)
				setCredits(0)
				h.heatUser(0)
				h.owner.feedDelay.Store(int64(lateFeed))
				setCredits(100)
				setCredits(0)
				if r := ask(h); r.isYes() || r.status != http.StatusOK {
					h.Fatal(r.body)
				}
				h.wantNoYes(2 * time.Second)
			})
		})
	}
}

// The status is not in the owner's memory, so no copy names the role.
func TestCurrentDecisionEndsTheCopyOfItsRole(t *testing.T) {
	withHotCluster(t, unaudited, 1, func(h *hotCluster) {
		h.heat(func() { h.entry("role/r0") })
		h.owner.feedDelay.Store(int64(lateFeed))
		h.bus.publish(h.tenant, "roles", `{"version":2,"data":{"roleId":"r0","permissions":[]}}`)
		if _, err := h.owner.client.Invalidate(h.Context(), h.tenant, "user-status", "u0"); err != nil {
			h.Fatal(err)
		}
		if r := h.authorize(0, 1, "&current=true"); r.isYes() || r.status != http.StatusOK {
			h.Fatal(r.body)
		}
		if r := h.entry("role/r0"); strings.Contains(r.body, "action1") {
			h.Errorf("after a current no, a plain read gets %s", r.body)
		}
	})
}

// The owner reads the origin again for each of them, and finds the same values.
func TestStrictDecisionKeepsEqualCopies(t *testing.T) {
	withHotCluster(t, unaudited, 1, func(h *hotCluster) {
		h.removeVersions()
		h.heatUser(0)
		for range 10 {
			h.authorize(0, 1, "&maxAge=0s")
			if h.forwardsDuring(func() { h.authorize(0, 1, "") }) > 0 {
				h.Fatal("the copies have ended")
			}
		}
	})
}

// The wallet changes during each call to the owner. One current read overtakes its copy.
func TestBusyWalletGetsItsCopyBack(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{2 * time.Millisecond, 60 * time.Millisecond} {
		t.Run(fmt.Sprint(delay), func(t *testing.T) {
			withHotCluster(t, unaudited, 1, func(h *hotCluster) {
				h.service.edit(h.tenant, func(t *crmTenant) { t.users[0].credits = 1e6 })
				h.service.debit(h.tenant, 0, 3) // the nodes see a top-up
				time.Sleep(time.Second)
				h.owner.peerDelay.Store(int64(delay))
				h.second.peerDelay.Store(int64(delay))
				h.heat(func() { h.authorize(0, 3, "") })
				const perSecond = 250
				forwards := h.forwardsDuring(func() {
					atRate(perSecond, 4*time.Second, func(i int) error {
						h.service.debit(h.tenant, 0, 3)
						time.Sleep(time.Millisecond)
						if i == perSecond {
							h.owner.feedDelay.Store(int64(100 * time.Millisecond))
							time.Sleep(50 * time.Millisecond)
							h.owner.feedDelay.Store(0)
							h.entry("credit-balance/u0?current=true")
						}
						h.entry("credit-balance/u0")
						h.authorize(0, 3, "")
						return nil
					})
				})
				if forwards > perSecond/2 {
					h.Errorf("%d of %d requests were forwarded", forwards, 8*perSecond)
				}
			})
		})
	}
}

func TestCopyFromAChangeEqualsTheOwnersAnswer(t *testing.T) {
	varying := regexp.MustCompile(`"(age|asOf|node)": ?"[^"]*"`)
	withHotCluster(t, unaudited, 1, func(h *hotCluster) {
		get := func(fields string) string {
			body := fmt.Sprintf(`{"tenant":%q,"kind":"credit-balance","key":"u0"%s}`, h.tenant, fields)
			return varying.ReplaceAllString(h.send(h.tenant, connectGet, body).body, "")
		}
		h.heat(func() { get("") })
		h.service.debit(h.tenant, 0, 1)
		time.Sleep(200 * time.Millisecond)
		var copied string
		forwards := h.forwardsDuring(func() { copied = get("") })
		if owners := get(`,"maxAge":"3600s"`); forwards > 0 || copied != owners {
			h.Errorf("after %d forwards, got\n%s\nand the owner has\n%s", forwards, copied, owners)
		}
	})
}

func TestChangeEndsTheCopyOfAnotherSpelling(t *testing.T) {
	const file = noAudits + "kinds: {preset: crm-live, overrides: {user: {key_case: lower}}}"
	withProfiles(t, file, func(p *profiles) {
		send := p.dialRedis()
		get := "GET " + p.tenant + ":user:U0"
		p.heat(func() { send(get) })
		p.change()
		if got := send(get); !p.isLatest(got) {
			p.Error(got)
		}
	})
}
