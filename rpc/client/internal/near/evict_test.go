package near

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"
)

// crowd plays decisions of tenants with 20 users, 3 roles, and 10 costs.
type crowd struct {
	*Store
	shelf  *Shelf
	random *rand.Rand
}

func newCrowd(size int64) *crowd {
	s := NewStore(size)
	return &crowd{s, leased(s, Instant{}), rand.New(rand.NewPCG(1, 2))}
}

var crowdValues = map[string]string{
	"user-status":    `{"roles":["sales"],"status":"active"}`,
	"role":           `{"permissions":["crm.leads.*","crm.contacts.read","crm.deals.create"]}`,
	"credit-config":  `{"cost":2.5}`,
	"credit-balance": `{"availableCredits":97.5}`,
}

// read keeps the missing entries, and reports whether there were none.
func (c *crowd) read(tenant int, entries ...entry) (isLocal bool) {
	name := "tenant-" + strconv.Itoa(tenant)
	view := c.View(0, name, Instant{})
	view.CountCall()
	missing := slices.DeleteFunc(entries, func(e entry) bool {
		return fieldsOf(view, e.kind, e.key) != ""
	})
	for _, e := range missing {
		c.shelf.Keep(Key{0, name, e.kind, e.key}, result(crowdValues[e.kind]), Instant{})
	}
	return len(missing) == 0
}

func (c *crowd) decide(tenant, user, operation int) bool {
	id := "user-" + strconv.Itoa(user)
	return c.read(tenant, entry{"user-status", id}, entry{"role", "role-" + strconv.Itoa(user%3)},
		entry{"credit-config", "crm.leads.create" + strconv.Itoa(operation)}, entry{"credit-balance", id})
}

// play returns the share of local decisions.
func (c *crowd) play(decisions int, tenant func() int) float64 {
	local := 0
	for range decisions {
		if c.decide(tenant(), c.random.IntN(20), c.random.IntN(10)) {
			local++
		}
	}
	return float64(local) / float64(decisions)
}

// zipf draws the tenant of rank r with a weight of 1/r.
func (c *crowd) zipf(tenants int) func() int {
	sums, sum := make([]float64, tenants), 0.0
	for i := range sums {
		sum += 1 / float64(i+1)
		sums[i] = sum
	}
	return func() int {
		i, _ := slices.BinarySearch(sums, sum*c.random.Float64())
		return i
	}
}

// fullSize returns the bytes of all inputs of some tenants.
func fullSize(tenants int) int64 {
	c := newCrowd(1 << 30)
	for i := range 20 * tenants {
		c.decide(i/20, i%20, i%10)
	}
	return c.Stats().Bytes
}

func TestAllInputsOfATenantAreSmall(t *testing.T) {
	if size := 100 * fullSize(10); size > 16<<20 {
		t.Errorf("53,000 inputs take %d bytes", size)
	}
}

// With half of 200 tenants, the best choice answers 88.2 %.
func TestHalfTheRoomKeepsTheBusyTenants(t *testing.T) {
	full := fullSize(200)
	c := newCrowd(full / 2)
	tenant := c.zipf(200)
	c.play(30_000, tenant)
	if local := c.play(20_000, tenant); local < 0.86 {
		t.Errorf("%.3f of the decisions are local", local)
	}
	if needed := c.Needed(); needed < full || needed > 2*full {
		t.Errorf("the store asks for %d bytes, and %d would fit", needed, full)
	}
	quiet := func() int { return 199 - tenant() }
	c.play(40_000, quiet)
	if local := c.play(10_000, quiet); local < 0.8 {
		t.Errorf("after the load has turned, %.3f of the decisions are local", local)
	}

	for i, want := range []bool{true, false} {
		c.ageWithTime(Instant{monotonic: time.Duration(i+2) * agingTime})
		if got := c.Needed() > 0; got != want {
			t.Errorf("after %d periods, the store asks for room: %v", i+1, got)
		}
	}
}

func TestLargeTenantKeepsItsHotCopies(t *testing.T) {
	c, hits := newCrowd(100<<10), 0
	for i := range 10_000 {
		c.read(0, entry{"user-status", "once-" + strconv.Itoa(i)})
		if c.read(0, entry{"user-status", "hot-" + strconv.Itoa(i%50)}) {
			hits++
		}
	}
	if hits < 9000 {
		t.Errorf("%d hits", hits)
	}
	if needed := c.Needed(); needed != 0 {
		t.Errorf("no size helps with a scan, but the store asks for %d bytes", needed)
	}
}

func TestScanOfOneTenantSparesTheOthers(t *testing.T) {
	c, local := newCrowd(2*fullSize(50)), 0.0
	tenant := func() int { return 1 + c.random.IntN(50) }
	c.play(5000, tenant)
	for i := range 10_000 {
		c.read(0, entry{"user-status", strconv.Itoa(i)})
		local += c.play(4, tenant) / 10_000
	}
	if local < 0.95 || c.Stats().Evictions == 0 {
		t.Errorf("%.3f of the decisions are local; %+v", local, c.Stats())
	}
}
