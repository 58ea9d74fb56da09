package node

import (
	"testing"
	"time"
)

// These tests check what the copies for plain reads cost.

func TestUselessReadsHeatNoTenant(t *testing.T) {
	t.Parallel()
	for name, read := range map[string]func(p *profiles, i int){
		"an unknown key": func(p *profiles, _ int) { p.send(p.tenant, "/api/users/nobody", "") },
		"a scan":         func(p *profiles, i int) { p.read(i, "") },
		"a maximum age":  func(p *profiles, _ int) { p.read(0, "?maxAge=1h") },
	} {
		t.Run(name, func(t *testing.T) {
			withProfiles(t, unaudited, func(p *profiles) {
				for i := range 200 {
					read(p, i)
					time.Sleep(time.Millisecond)
				}
				if p.front.metric("tenantry_hot_tenants") > 0 {
					p.Error("the tenant is hot")
				}
			})
		})
	}
}

func TestUnknownKeysTakeNoRoom(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		p.heatProfile()
		before := p.front.metric("tenantry_hot_bytes")
		for i := range 100 {
			p.send(p.tenant, "/api/users/no"+crmUserName(i/2), "")
		}
		if after := p.front.metric("tenantry_hot_bytes"); after != before {
			p.Errorf("the hot cache has grown from %d to %d bytes", before, after)
		}
	})
}

// The profiles are ten times as large as the hot cache, and a few popular ones pay for all fills.
func TestProfilesKeepNoInputOut(t *testing.T) {
	const budget, users = 128 << 10, 40
	withProfiles(t, unaudited+"limits: {hot_bytes: 128KiB}", func(p *profiles) {
		p.padding.Store(8 << 10)
		scan := func() {
			for i := range 3 * 160 {
				p.read(i/3, "")
			}
			if bytes := p.front.metric("tenantry_hot_bytes"); bytes > budget {
				p.Fatalf("the hot cache has %d bytes", bytes)
			}
		}
		decideAll := func() {
			for user := range users {
				p.authorize(user, 1, "")
			}
		}
		p.heatProfile()
		scan()
		decideAll()
		p.heat(decideAll)
		evictions := p.front.metric("tenantry_hot_evictions_total")
		scan()
		evictions = p.front.metric("tenantry_hot_evictions_total") - evictions
		if forwards := p.forwardsDuring(decideAll); forwards > 0 || evictions < 100 {
			p.Errorf("%d decisions were forwarded after %d evictions; want 0 after many",
				forwards, evictions)
		}
	})
}

func TestUnknownUsersPushOutNoValue(t *testing.T) {
	withProfiles(t, unaudited+"limits: {hot_bytes: 128KiB}", func(p *profiles) {
		p.padding.Store(1 << 10)
		readAll := func() {
			for user := range 40 {
				p.read(user, "")
			}
		}
		p.heatProfile()
		readAll()
		p.heat(readAll)
		p.heatUser(0)
		for i := range 400 {
			p.authorize(0, 1, "")
			p.authorize(1000+i, 1, "")
		}
		evictions := p.front.metric("tenantry_hot_evictions_total")
		if forwards := p.forwardsDuring(readAll); forwards > 0 || evictions == 0 {
			p.Errorf("%d profiles were forwarded after %d evictions; want 0 after some", forwards, evictions)
		}
	})
}

// The inputs of one tenant fill most of the hot cache.
func TestTenantsOfReadsPushOutNoInput(t *testing.T) {
	const users = 42
	withHotCluster(t, unaudited+"limits: {hot_bytes: 64KiB}", users, func(h *hotCluster) {
		others := h.foreignTenants(15)
		h.service.warmUp(h.testCluster, 1, others...)
		decideAll := func() {
			for user := range users {
				h.authorize(user, 1, "")
			}
		}
		h.heatUser(0)
		decideAll()
		h.heat(decideAll)
		for range 12 {
			for _, tenant := range others {
				h.send(tenant, "/api/users/u0", "")
				time.Sleep(time.Millisecond)
			}
		}
		if forwards := h.forwardsDuring(decideAll); forwards > 0 {
			h.Errorf("%d of %d decisions were forwarded", forwards, users)
		}
	})
}

func TestOwnerCountsTheReadsOfCopies(t *testing.T) {
	withProfiles(t, unaudited, func(p *profiles) {
		hits := func() uint64 {
			time.Sleep(2 * time.Second)
			return p.owner.shard.Describe(p.tenant).Hits
		}
		p.heatProfile()
		before := hits()
		forwards := p.forwardsDuring(func() {
			for range 300 {
				p.read(0, "")
			}
		})
		if got := hits() - before; got != 300 || forwards > 0 {
			p.Errorf("the owner has counted %d hits, with %d forwards; want 300 and 0", got, forwards)
		}
	})
}
