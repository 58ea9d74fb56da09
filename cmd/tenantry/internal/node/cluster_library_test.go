package node

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

const (
	shopAddr = outsideIP + ":9001"
	shopTTL  = 30 * time.Second
	// shopKinds leaves the overrides open for more.
	shopKinds = `
kinds:
  preset: crm-live
  overrides:
    user-status: {ttl: 30s}
    credit-balance: {ttl: 30s}
`
	usualShop = shopKinds + "    role: {ttl: 30s}\n    credit-config: {ttl: 30s}\n"
)

// shop is a tenant under crm-live, its origin, and an application that decides for it. The users
// u0, u1, … have 10 credits. The operation "buy" costs 1, and "hire" 100.
type shop struct {
	*testCluster

	tenant  string
	library *client.Client

	mu       sync.Mutex
	lists    map[string]map[string]string
	requests int
	slowList string // takes a second
}

// inShop runs a test with a library whose node owns the tenant, and again with one whose node
// does not.
func inShop(t *testing.T, users int, settings string, test func(s *shop)) {
	t.Helper()
	t.Parallel()
	file, err := config.Options{}.Parse("c.yaml", []byte(settings), nil)
	if err != nil {
		t.Fatal(err)
	}
	configure := func(cfg *config.Config) {
		cfg.Origin.URL = "http://" + shopAddr
		cfg.Kinds, cfg.Decisions, cfg.Limits = file.Kinds, file.Decisions, file.Limits
	}
	for primary, name := range []string{"at an owner", "elsewhere"} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(c *testCluster) {
				s := &shop{
					testCluster: c, tenant: tenantOf(c.nodes[primary], c.nodes[2]),
					lists: make(map[string]map[string]string),
				}
				for i := range users {
					user := fmt.Sprint("u", i)
					s.put("user-status", user, `"userId":%q,"status":"active","roles":["all"]`)
					s.put("credit-balances", user, `"userId":%q,"availableCredits":10`)
				}
				s.put("roles", "all", `"roleId":%q,"permissions":["*"]`)
				s.put("credit-configs", "buy", `"operationCode":%q,"creditCost":1`)
				s.put("credit-configs", "hire", `"operationCode":%q,"creditCost":100`)
				go http.Serve(c.outside.listen(shopAddr), s)
				s.connect(0)
				test(s)
			}, configure, WithoutAudits)
		})
	}
}

// put changes a document without an event or a new version. The fields are a format for its key.
func (s *shop) put(list, key, fields string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lists[list] == nil {
		s.lists[list] = make(map[string]string)
	}
	s.lists[list][key] = fmt.Sprintf(`{"version":1,`+fields+"}", key)
}

func (s *shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	<-time.After(20 * time.Millisecond)
	s.mu.Lock()
	isSlow := path.Base(r.URL.Path) == s.slowList
	s.mu.Unlock()
	if isSlow {
		<-time.After(time.Second)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	list, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/api/tenants/"+s.tenant+"/"), "/")
	if user, isBalance := strings.CutSuffix(key, "/credits"); isBalance {
		list, key = "credit-balances", user
	}
	w.Header().Set("Content-Type", "application/json")
	switch documents := s.lists[list]; {
	case key == "":
		fmt.Fprintf(w, "[%s]", strings.Join(slices.Sorted(maps.Values(documents)), ","))
	case documents[key] != "":
		fmt.Fprint(w, documents[key])
	default:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "{}")
	}
}

func (s *shop) originRequests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests
}

// connect starts a new process of the application.
func (s *shop) connect(bytes int64) {
	var err error
	s.library, err = client.New(client.Config{
		Nodes: []string{"http://" + s.nodes[0].RPC()}, Transport: s.transport,
		NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: bytes},
		Logger:    slog.New(slog.DiscardHandler),
	})
	if err != nil {
		s.Fatal(err)
	}
	s.cleanups = append(s.cleanups, s.library.Close)
}

// load has the owners read the tenant, and waits for their second reads.
func (s *shop) load() {
	if _, err := s.nodes[0].client.Authorize(s.Context(), s.tenant, "buy", "u0"); err != nil {
		s.Fatal(err)
	}
	time.Sleep(defaults.Origin.MaxLag + defaults.Coherence.Bound)
}

// want checks a decision, such as "true, near" or "false, waits".
func (s *shop) want(operation, user, want string) {
	s.Helper()
	before := s.library.Stats().LocalDecisions
	allowed, err := s.library.Allowed(s.Context(), s.tenant, operation, user)
	got := fmt.Sprint(allowed, ", waits")
	if s.library.Stats().LocalDecisions > before {
		got = fmt.Sprint(allowed, ", near")
	}
	if err != nil || !strings.HasPrefix(got, want) {
		s.Fatalf("%s by %s: got %s, %v; want %s", operation, user, got, err, want)
	}
}

// keepDeciding asks for u0 once a second.
func (s *shop) keepDeciding(d time.Duration, want string) {
	s.Helper()
	for range d / time.Second {
		time.Sleep(time.Second)
		s.want("buy", "u0", want)
	}
}

func TestFirstMissBringsASmallTenant(t *testing.T) {
	const threeAtOnce = "limits: {tenant_requests_per_second: 3}"
	inShop(t, 21, usualShop+threeAtOnce, func(s *shop) {
		s.load()
		before := s.originRequests()
		s.want("buy", "u0", "true, waits")
		for i := range 21 {
			s.want("buy", fmt.Sprint("u", i), "true, near")
			s.want("hire", fmt.Sprint("u", i), "false, near")
		}
		if stats := s.library.Stats(); stats.SessionReads != 3 || stats.UnaryCalls != 0 {
			s.Errorf("want reads of only the status, the cost, and the balance: %+v", stats)
		}
		time.Sleep(time.Second)
		e, err := s.library.Get(s.Context(), s.tenant, "user-status", "u7")
		if f := e.Freshness; err != nil || f.GetSource() != tenantryv1.Freshness_NEAR ||
			f.GetVersion() != 1 || len(f.GetToken()) == 0 {
			s.Fatalf("got %v, %v", e, err)
		}
		_, err = s.library.Get(s.Context(), s.tenant, "user-status", "u7", client.After(e.Freshness))
		if n := s.originRequests() - before; err != nil || n > 0 {
			s.Errorf("%d origin requests, and the token of a copy gives %v", n, err)
		}
	})
}

func TestColdTenantComesWhenItIsLoaded(t *testing.T) {
	inShop(t, 21, usualShop, func(s *shop) {
		s.want("buy", "u0", "true, waits")
		time.Sleep(2 * time.Second)
		s.want("buy", "u1", "true, near")
		s.keepDeciding(defaults.Origin.MaxLag+defaults.Coherence.Bound, "true")
		s.want("buy", "u2", "true, near") // the second read has renewed it
	})
}

func TestFirstDecisionWaitsForNoOtherList(t *testing.T) {
	inShop(t, 21, usualShop, func(s *shop) {
		s.mu.Lock()
		s.slowList = "credit-balances"
		s.mu.Unlock()
		permits := func() time.Duration {
			began := time.Now()
			if a, err := s.library.Permits(s.Context(), s.tenant, "buy", "u0"); !a.Allowed {
				s.Fatal(a, err)
			}
			return time.Since(began)
		}
		permits()
		time.Sleep(200 * time.Millisecond)
		s.connect(0)
		if took := permits(); took > 0 {
			s.Errorf("a decision from memory takes %v", took)
		}
	})
}

func TestTenantReturnsWholeAfterADoubt(t *testing.T) {
	inShop(t, 21, usualShop, func(s *shop) {
		s.load()
		s.want("buy", "u0", "true, waits")
		for _, n := range s.nodes {
			s.bus.refuse(n)
			s.bus.admit(n)
		}
		time.Sleep(defaults.Coherence.Bound)
		s.want("buy", "u1", "true, waits")
		time.Sleep(time.Second)
		s.want("buy", "u2", "true, near")
	})
}

func TestTenantWithoutRoomComesByReads(t *testing.T) {
	inShop(t, 21, usualShop, func(s *shop) {
		s.load()
		s.connect(8 << 10)
		s.want("buy", "u0", "true, waits")
		s.want("buy", "u0", "true, near")
		if stats := s.library.Stats(); stats.Copies != 4 || stats.Evictions > 0 {
			s.Errorf("%+v", stats)
		}
	})
}

func TestLargeTenantComesByReadsAndLasts(t *testing.T) {
	inShop(t, 130, usualShop, func(s *shop) {
		s.load()
		s.want("buy", "u0", "true, waits")
		s.keepDeciding(3*shopTTL, "true, near")
		if stats := s.library.Stats(); stats.Copies != 4 || stats.SessionReads != 4 {
			s.Errorf("%+v", stats)
		}
	})
}

func TestCopiesLastWhileTheTenantIsInUse(t *testing.T) {
	const fixed = `
    role: {ttl: 30s, items: {all: {permissions: ["*"]}}}
    credit-config: {ttl: 30s, items: {}}
decisions: {unpriced: free}`
	inShop(t, 21, shopKinds+fixed, func(s *shop) {
		s.load()
		s.want("buy", "u0", "true, waits")
		s.keepDeciding(3*shopTTL, "true, near")
		s.want("buy", "u1", "true, near")
		a, err := s.library.Authorize(s.Context(), s.tenant, "look", "u2")
		if f := a.Freshness; err != nil || f.GetSource() != tenantryv1.Freshness_NEAR ||
			f.GetAge().AsDuration() > shopTTL {
			s.Errorf("got %v, %v", a, err)
		}
		time.Sleep(2 * shopTTL)
		if stats := s.library.Stats(); stats.Copies > 0 {
			s.Errorf("an idle tenant stays: %+v", stats)
		}
	})
}

func TestRosterSavesTheReadsOfAbsences(t *testing.T) {
	inShop(t, 21, usualShop+"decisions: {unpriced: free}", func(s *shop) {
		s.load()
		s.want("buy", "u0", "true, waits")
		s.want("look", "u1", "true, near")
		s.put("credit-configs", "look", `"operationCode":%q,"creditCost":100`)
		s.bus.publish(s.tenant, "credit-configs", `{"data":{"operationCode":"look"}}`)
		time.Sleep(20 * time.Millisecond)
		s.want("look", "u1", "false, waits")
	})
}

func TestOtherSpellingIsNoAbsence(t *testing.T) {
	const folded = "    credit-config: {key_case: lower}\ndecisions: {unpriced: free}"
	inShop(t, 21, shopKinds+folded, func(s *shop) {
		s.load()
		s.want("buy", "u0", "true, waits")
		s.want("HIRE", "u1", "false, waits")
	})
}
