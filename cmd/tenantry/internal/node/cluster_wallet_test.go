package node

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const walletGateway = `
gateway:
  proxy: nginx
  tenant_header: X-Tenant
  user_header: X-User
  routes: [{route: GET /hire, operation: hire}]
`

// wallet is a shop whose origin takes 100 ms for the balance of u0, and reads it halfway.
type wallet struct {
	*shop

	reads   atomic.Int64
	version atomic.Int64
	lag     time.Duration // of the origin behind the commits
}

// withWallet runs a test in a cluster of three nodes, of which the first is no owner.
func withWallet(t *testing.T, settings string, test func(w *wallet)) {
	t.Helper()
	file, err := config.Options{}.Parse("c.yaml", []byte(settings+walletGateway), nil)
	if err != nil {
		t.Fatal(err)
	}
	inBubble(t, 3, func(c *testCluster) {
		w := &wallet{shop: &shop{
			testCluster: c, tenant: tenantOf(c.nodes[1], c.nodes[2]),
			lists: make(map[string]map[string]string),
		}}
		w.put("user-status", "u0", `"userId":%q,"status":"active","roles":["all"]`)
		w.put("roles", "all", `"roleId":%q,"permissions":["buy","hire"]`)
		w.put("credit-configs", "buy", `"operationCode":%q,"creditCost":1`)
		w.put("credit-configs", "fire", `"operationCode":%q,"creditCost":1`)
		w.put("credit-configs", "hire", `"operationCode":%q,"creditCost":100`)
		w.put("credit-balances", "u0", `"userId":%q,"availableCredits":1`)
		w.version.Store(1)
		go http.Serve(c.outside.listen(shopAddr), w)
		w.connect(0)
		w.load()
		test(w)
		time.Sleep(time.Second) // for the last commits
	}, WithoutAudits, func(cfg *config.Config) {
		cfg.Origin.URL = "http://" + shopAddr
		cfg.Kinds = file.Kinds
		cfg.Decisions = file.Decisions
		cfg.Gateway = file.Gateway
	})
}

func (w *wallet) ServeHTTP(res http.ResponseWriter, r *http.Request) {
	if strings.HasSuffix(r.URL.Path, "/credits") {
		w.reads.Add(1)
		time.Sleep(30 * time.Millisecond)
		defer time.Sleep(50 * time.Millisecond)
	}
	w.shop.ServeHTTP(res, r)
}

// The forms of a debit. They take its version and the new balance.
const (
	withValue   = `{"data":{"userId":"u0","availableCredits":%[2]d}}`
	withVersion = `{"version":%[1]d,"data":{"userId":"u0"}}`
	withBoth    = `{"version":%d,"data":{"userId":"u0","availableCredits":%d}}`
)

// commit changes the balance without an event, and returns its version.
func (w *wallet) commit(credits int) int64 {
	version := w.version.Add(1)
	time.AfterFunc(w.lag, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		const document = `{"version":%d,"userId":"u0","availableCredits":%d}`
		w.lists["credit-balances"]["u0"] = fmt.Sprintf(document, version, credits)
	})
	return version
}

func (w *wallet) publish(form string, version int64, credits int) {
	w.bus.publish(w.tenant, "credit-balances", fmt.Sprintf(form, version, credits))
}

// keepDebiting pays, and then takes a credit every 25 ms until stop returns.
func (w *wallet) keepDebiting(form string) (stop func()) {
	ctx, cancel := context.WithCancel(w.Context())
	var debiting sync.WaitGroup
	debiting.Go(func() {
		for credits := 100_000; ctx.Err() == nil; credits-- {
			w.publish(form, w.commit(credits), credits)
			time.Sleep(25 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		debiting.Wait()
	}
}

// wantStatus asks the gateway of a node whether u0 may hire.
func (w *wallet) wantStatus(n *testNode, want int) {
	w.Helper()
	url := "http://" + n.RPC() + "/v1/gateway"
	req, _ := http.NewRequestWithContext(w.Context(), http.MethodGet, url, http.NoBody)
	req.Header = http.Header{
		"X-Tenant": {w.tenant}, "X-User": {"u0"},
		"X-Original-Method": {"GET"}, "X-Original-Uri": {"/hire"},
	}
	res, err := w.transport.RoundTrip(req)
	if err != nil {
		w.Error(err)
		return
	}
	defer res.Body.Close()
	if res.StatusCode != want {
		w.Errorf("%s answered %d, want %d", n.name, res.StatusCode, want)
	}
}

// wantReads checks how often a part of a test reads the balance.
func (w *wallet) wantReads(most int64, part func()) {
	w.Helper()
	before := w.reads.Load()
	part()
	if reads := w.reads.Load() - before; reads > most {
		w.Errorf("%d reads of the balance, want at most %d", reads, most)
	}
}

func TestCurrentReadsAnUnpublishedBalance(t *testing.T) {
	withWallet(t, "kinds: {preset: crm}", func(w *wallet) {
		for _, n := range w.nodes {
			for _, credits := range []int{100, 0} {
				w.commit(credits)
				got, err := n.client.WithCurrent().Allowed(w.Context(), w.tenant, "hire", "u0")
				if err != nil || got != (credits > 0) {
					w.Errorf("%d credits at %s: got %t, %v", credits, n.name, got, err)
				}
			}
		}
		w.publish(withVersion, w.commit(100), 0) // the topic still works
		time.Sleep(10 * time.Millisecond)
		w.wantStatus(w.nodes[1], http.StatusOK)
	})
}

func TestConfirmedNoReadsAnUnpublishedBalance(t *testing.T) {
	for name, kinds := range map[string]string{
		"crm":             "kinds: {preset: crm}",
		"without a topic": "kinds: {preset: crm, overrides: {credit-balance: {topics: [], event: null}}}",
	} {
		t.Run(name, func(t *testing.T) {
			withWallet(t, kinds+"\ndecisions: {confirm_no: true}", func(w *wallet) {
				w.want("hire", "u0", "false")
				w.wantReads(0, func() {
					w.want("fire", "u0", "false") // no role permits it
					w.want("buy", "u0", "true")
				})
				w.wantReads(2*5+1, func() {
					var callers sync.WaitGroup
					for range 200 {
						callers.Go(func() { w.wantStatus(w.nodes[1], http.StatusForbidden) })
						time.Sleep(10 * time.Millisecond)
					}
					callers.Wait()
				})
				w.commit(100)
				w.want("hire", "u0", "true")
			})
		})
	}
}

// The noes ask for more reads than the tenant may have in flight.
func TestConfirmedNoesHoldUpNoYes(t *testing.T) {
	withWallet(t, "kinds: {preset: crm}\ndecisions: {confirm_no: true}", func(w *wallet) {
		var callers sync.WaitGroup
		for i := range 400 {
			callers.Go(func() {
				_, _ = w.nodes[1].client.CheckCredits(w.Context(), w.tenant, "buy", fmt.Sprint(i%40))
			})
			time.Sleep(5 * time.Millisecond)
		}
		w.commit(100)
		began := time.Now()
		w.wantStatus(w.nodes[1], http.StatusOK)
		if took := time.Since(began); took > 250*time.Millisecond {
			w.Errorf("the yes took %v, with reads of 100 ms", took)
		}
		callers.Wait()
	})
}

// A payment arrives while a decision waits. The read in flight agrees about the empty wallet.
func TestPaymentDuringADisputeGetsAYes(t *testing.T) {
	withWallet(t, "kinds: {preset: crm-live}", func(w *wallet) {
		w.commit(100)
		w.publish(withValue, 0, 0)
		time.Sleep(time.Second)
		w.publish(withBoth, w.commit(0), 0)
		time.Sleep(10 * time.Millisecond)
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() { w.wantStatus(w.nodes[1], http.StatusOK) })
			time.Sleep(35 * time.Millisecond)
		}
		defer w.keepDebiting(withBoth)()
		callers.Wait()
	})
}

func TestPublishedBalanceNeedsNoRead(t *testing.T) {
	withWallet(t, "kinds: {preset: crm-live}\ndecisions: {confirm_no: true}", func(w *wallet) {
		w.wantReads(0, func() {
			w.want("hire", "u0", "false")
			if ok, err := w.library.WithCurrent().Allowed(w.Context(), w.tenant, "buy", "u0"); !ok {
				w.Errorf("got a no, %v", err)
			}
		})
	})
}

func TestEventsKeepABalanceInUse(t *testing.T) {
	withWallet(t, "kinds: {preset: crm-events}\ndecisions: {confirm_no: true}", func(w *wallet) {
		for _, owner := range w.nodes[1:] { // the balance of the activation has lasted only for max_lag
			w.wantStatus(owner, http.StatusForbidden)
		}
		w.wantReads(1, func() { // for the top-up
			for _, credits := range []int{100, 99} {
				status := map[int]int{100: http.StatusOK, 99: http.StatusForbidden}[credits]
				w.publish(withBoth, w.commit(credits), credits)
				time.Sleep(time.Minute)
				for _, n := range w.nodes {
					w.wantStatus(n, status)
				}
				w.want("hire", "u0", fmt.Sprint(status == http.StatusOK))
			}
		})
	})
}

func TestNobodyKeepsABalanceThatADebitOvertook(t *testing.T) {
	withWallet(t, "kinds: {preset: crm}", func(w *wallet) {
		w.commit(100)
		var callers sync.WaitGroup
		for _, n := range w.nodes {
			callers.Go(func() { w.wantStatus(n, http.StatusOK) })
			callers.Go(func() {
				time.Sleep(90 * time.Millisecond)
				w.wantStatus(n, http.StatusForbidden)
			})
		}
		time.AfterFunc(80*time.Millisecond, func() { w.publish(withVersion, w.commit(0), 0) })
		callers.Go(func() {
			time.Sleep(95 * time.Millisecond)
			if ok, err := w.library.Allowed(w.Context(), w.tenant, "hire", "u0"); ok || err != nil {
				w.Errorf("after the event, the library got %t, %v", ok, err)
			}
		})
		w.want("hire", "u0", "true")
		w.want("hire", "u0", "false")
		callers.Wait()
	})
}

// A late event has begun a dispute about a balance of 1. Then the customer pays.
func TestBusyWalletGetsAYes(t *testing.T) {
	forms := map[string]string{"value": withValue, "version": withVersion, "both": withBoth}
	for _, preset := range []string{"crm", "crm-events", "crm-live"} {
		for name, form := range forms {
			for _, lag := range []time.Duration{0, 300 * time.Millisecond} {
				if preset == "crm" && form == withValue && lag > 0 {
					continue // without a version, this lag does not show
				}
				t.Run(fmt.Sprint(preset, ", ", name, ", lag ", lag), func(t *testing.T) {
					withWallet(t, "kinds: {preset: "+preset+"}", func(w *wallet) {
						w.lag = lag
						w.publish(withValue, 0, 2)
						time.Sleep(time.Second)
						w.wantStatus(w.nodes[1], http.StatusForbidden)

						defer w.keepDebiting(form)()
						for i := range 12 {
							time.Sleep(10 * time.Millisecond)
							began := time.Now()
							w.wantStatus(w.nodes[i%3], http.StatusOK)
							if took := time.Since(began); took > lag+500*time.Millisecond {
								w.Errorf("the yes took %v", took)
							}
							w.want("hire", "u0", "true")
						}
					})
				})
			}
		}
	}
}
