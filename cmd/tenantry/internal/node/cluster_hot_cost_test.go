package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// These tests check the costs of the hot cache, and its reports to owners.

const noAudits = "telemetry: {audit_per_second: 0}\n"

// askInTurn asks at a rate for one user after the other, and wants a yes for each.
func (h *hotCluster) askInTurn(tenant string, users, perSecond int, d time.Duration) {
	h.Helper()
	atRate(perSecond, d, func(i int) error {
		if r := h.authorizeIn(tenant, i%users, 1, ""); !r.isYes() {
			return errors.New(r.body)
		}
		return nil
	}).wantAllWithin(h.testCluster, 3*crmLatency)
}

func TestFillsReadNoOrigin(t *testing.T) {
	withHotCluster(t, crmLive+noAudits, 500, func(h *hotCluster) {
		forwards := h.forwardsDuring(func() { h.askInTurn(h.tenant, 500, 200, 10*time.Second) })
		if requests := h.service.takeLoad(h.tenant).requests; requests > 0 || forwards > 520 {
			h.Errorf("%d requests to the origin, and %d forwards; want 0, and about one for each user",
				requests, forwards)
		}
	})
}

func TestUselessCopiesCostLittle(t *testing.T) {
	const decisions = 3000
	wantFewReads := func(h *hotCluster) {
		h.Helper()
		forwards := h.front.metric("tenantry_forwards_total")
		reads := h.front.metric("tenantry_forward_shared_reads")
		if forwards > decisions*105/100 || reads > decisions*105/100 {
			h.Errorf("%d forwards and %d reads at peers for %d decisions", forwards, reads, decisions)
		}
	}
	t.Run("balances that last 5 s", func(t *testing.T) {
		withHotCluster(t, "", 2000, func(h *hotCluster) {
			h.heatUser(0)
			h.askInTurn(h.tenant, 2000, 100, decisions/100*time.Second)
			wantFewReads(h)
		})
	})
	t.Run("more changes than reads", func(t *testing.T) {
		withHotCluster(t, crmLive, 100, func(h *hotCluster) {
			h.heatUser(0)
			atRate(50, decisions/50*time.Second, func(i int) error {
				for _, user := range []int{i + 30, i + 60} {
					event := fmt.Sprintf(`{"data":{"userId":"u%d"}}`, user%100)
					h.bus.publish(h.tenant, "credit-balances", event)
				}
				h.authorize(i%100, 1, "")
				return nil
			})
			wantFewReads(h)
		})
	})
}

func TestFloodOfChangesEndsTheFeed(t *testing.T) {
	withHotCluster(t, crmLive, 200, func(h *hotCluster) {
		h.heatUser(0)
		flood := func(i int) error {
			h.service.debit(h.tenant, i%200, 3)
			if i%50 == 0 {
				h.authorize(0, 1, "")
			}
			return nil
		}
		atRate(200, 3*time.Second, flood)
		for range 5 {
			atRate(200, 2*time.Second, flood)
			if h.front.metric("tenantry_hot_tenants") > 0 {
				h.Fatal("the node follows 50 changes for each decision")
			}
		}
		time.Sleep(time.Minute)
		h.heatUser(0)
	})
}

func TestStrangersHeatNoTenant(t *testing.T) {
	withHotCluster(t, crmLive+hotGateway, 1, func(h *hotCluster) {
		for range 50 {
			h.gateway("u7")
			h.authorize(7, 1, "")
			h.authorize(0, 0, "")
			time.Sleep(10 * time.Millisecond)
		}
		if hot := h.front.metric("tenantry_hot_tenants"); hot > 0 {
			h.Error("denials have made the tenant hot")
		}
		h.heat(func() { h.gateway("u0") })
		fills := h.front.metric("tenantry_hot_fills_total")
		want := h.gateway("u8").body
		got := h.gateway("u8").body
		fills = h.front.metric("tenantry_hot_fills_total") - fills
		if got != want || fills != 1 {
			h.Errorf("a stranger costs %d reads, and gets %s; want 1, and %s", fills, got, want)
		}
	})
}

func TestLargeTenantKeepsNoOtherOut(t *testing.T) {
	const budget = 128 << 10
	withHotCluster(t, crmLive+"limits: {hot_bytes: 128KiB}", 1000, func(h *hotCluster) {
		small := h.foreignTenants(12)
		h.service.warmUp(h.testCluster, 2, small...)
		askAll := func(round int) (smallForwards int) {
			for user := range 50 {
				h.authorize((50*round+user)%1000, 1, "")
			}
			time.Sleep(100 * time.Millisecond)
			if bytes := h.front.metric("tenantry_hot_bytes"); bytes > budget {
				h.Fatalf("the hot cache has %d bytes", bytes)
			}
			return h.forwardsDuring(func() {
				for _, tenant := range small {
					h.authorizeIn(tenant, round%2, 1, "")
				}
			})
		}
		h.askInTurn(h.tenant, 1000, 500, 2*time.Second)
		forwards := 0
		for round := range 60 {
			if n := askAll(round); round >= 20 {
				forwards += n
			}
		}
		if evictions := h.front.metric("tenantry_hot_evictions_total"); forwards > 0 || evictions == 0 {
			h.Errorf("%d forwards of small tenants, and %d evictions; want 0, and some", forwards, evictions)
		}
	})
}

// The budget has room for four tenants.
func TestLukewarmTenantsKeepNoOtherOut(t *testing.T) {
	withHotCluster(t, crmLive+"limits: {hot_bytes: 16KiB}", 1, func(h *hotCluster) {
		lukewarm := h.foreignTenants(4)
		h.service.warmUp(h.testCluster, 1, lukewarm...)
		for range 15 {
			for _, tenant := range lukewarm {
				h.authorizeIn(tenant, 0, 1, "")
			}
			time.Sleep(time.Second)
		}
		time.Sleep(5 * time.Second)
		if hot := h.front.metric("tenantry_hot_tenants"); hot != 4 {
			h.Fatalf("%d tenants are hot", hot)
		}
		h.heatUser(0)
	})
}

func TestOwnerShowsAHotTenantAsBusy(t *testing.T) {
	withHotCluster(t, crmLive, 1, func(h *hotCluster) {
		h.heatUser(0)
		asked := make(chan struct{})
		go func() {
			defer close(asked)
			h.askInTurn(h.tenant, 1, 100, 4*time.Second)
		}()
		time.Sleep(1200 * time.Millisecond)
		res, err := h.front.client.TopTenants(h.Context(),
			tenantryv1.ListTenantsRequest_ORDER_READS, "", "")
		top := res.GetTenants()
		<-asked
		if err != nil || len(top) == 0 {
			h.Fatal(top, err)
		}
		if got := top[0].GetReadsPerSecond(); got < 380 || got > 420 || top[0].GetHits() < 400 {
			h.Errorf("got %v, want the 400 reads a second of 100 decisions", top[0])
		}
	})
}

// An owner reads a critical entry again before its TTL ends, but only if somebody uses it.
func TestOwnerRefreshesWhatCopiesServe(t *testing.T) {
	const file = noAudits + `kinds:
  preset: crm-events
  overrides: {credit-balance: {class: critical, ttl: 20s}}`
	withHotCluster(t, file, 1, func(h *hotCluster) {
		h.heatUser(0)
		atRate(10, time.Minute, func(int) error {
			h.authorize(0, 1, "")
			return nil
		}).wantAllWithin(h.testCluster, crmLatency/2)
	})
}

func TestOwnerAuditsOnlyWhatCopiesServe(t *testing.T) {
	withHotCluster(t, crmLive, 500, func(h *hotCluster) {
		h.heatUser(0)
		h.askInTurn(h.tenant, 1, 100, 20*time.Second)
		if requests := h.service.takeLoad(h.tenant).requests; requests > 12 {
			h.Errorf("%d requests to the origin, want a sample of four entries every 10 s", requests)
		}
		h.service.edit(h.tenant, func(t *crmTenant) { t.users[0] = crmUser{true, 0, 1000, 1, 0} })
		h.await(time.Minute, "an audit finds the change without an event", func() bool {
			return strings.Contains(h.authorize(0, 1, "").body, "user_inactive")
		})
	})
}

func TestHotCacheTakesNoWatch(t *testing.T) {
	withHotCluster(t, crmLive+"limits: {tenant_watches: 1}", 1, func(h *hotCluster) {
		h.heatUser(0)
		if watches := h.owner.shard.Describe(h.tenant).Watches; watches > 0 {
			h.Errorf("the tenant has %d watches", watches)
		}
	})
}

func TestHotTenantBecomesIdleOnlyWithoutHits(t *testing.T) {
	withHotCluster(t, crmLive+"tenants: {idle_timeout: 30s}", 1, func(h *hotCluster) {
		h.heatUser(0)
		forwards := h.forwardsDuring(func() { h.askInTurn(h.tenant, 1, 1, 2*time.Minute) })
		if forwards > 0 {
			h.Errorf("%d forwards", forwards)
		}
		h.await(55*time.Second, "the first owner frees the tenant", func() bool {
			return !h.owner.shard.Holds(h.tenant)
		})
		h.await(time.Minute, "the hot cache is empty", func() bool {
			if h.owner.shard.Holds(h.tenant) {
				h.Fatal("the feed has activated the tenant")
			}
			return h.front.metric("tenantry_hot_bytes") == 0
		})
	})
}

func TestHotCacheCanBeOff(t *testing.T) {
	withHotCluster(t, crmLive+"limits: {hot_bytes: 0}", 1, func(h *hotCluster) {
		forwards := h.forwardsDuring(func() { h.askInTurn(h.tenant, 1, 50, 2*time.Second) })
		if forwards != 100 {
			h.Errorf("%d of 100 decisions were forwarded", forwards)
		}
		h.reload(h.front, func(cfg *config.Config) { cfg.Limits.HotBytes = 1 << 20 })
		h.heatUser(0)
	})
}
