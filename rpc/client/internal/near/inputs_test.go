package near

import (
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

const costs = decision.KindCreditConfig

var digestSeed = maphash.MakeSeed()

// priceList is a node's memory of the costs of tenant t. Its copies last a minute.
type priceList map[string]string

func (p priceList) inputs() *tenantryv1.SessionInputs {
	m, roster := &tenantryv1.SessionInputs{Tenant: "t"}, "\n"
	add := func(key, value string) {
		m.Copies = append(m.Copies, &tenantryv1.SessionCopy{
			Kind: costs, Key: key, Value: []byte(value), KeepMs: 60_000,
			Digest: maphash.String(digestSeed, key+value),
		})
	}
	for _, key := range slices.Sorted(maps.Keys(p)) {
		add(key, p[key])
		roster += key + "\n"
	}
	add("", roster)
	return m
}

func (p priceList) renewal() *tenantryv1.SessionRenewal {
	m := &tenantryv1.SessionRenewal{Tenant: "t"}
	for _, c := range p.inputs().Copies {
		m.Digests = append(m.Digests, c.Digest)
		m.AgesMs = append(m.AgesMs, 0)
		m.KeepMs = append(m.KeepMs, c.KeepMs)
	}
	slices.Sort(m.Digests)
	return m
}

func (p priceList) fields(key string) decision.Fields {
	if p[key] == "" {
		return Absent
	}
	return decision.Parse(costs, []byte(p[key]))
}

// pass lets time pass with a lease.
func (s *Shelf) pass(d time.Duration) {
	time.Sleep(d)
	s.Renew(&Lease{SessionPong: s.Lease().SessionPong, Since: s.store.Now()})
}

func (s *Store) cost(key string) decision.Fields {
	view := s.View(0, "t", s.Now())
	view.CountCall()
	return fieldsOf(view, costs, key)
}

// A change shows after its drop, and without one after a minute.
func TestNoRenewalKeepsAnOldValue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			s := NewStore(rapid.Int64Range(1000, 8000).Draw(t, "size"))
			shelf, node, showsAt := leased(s, s.Now()), priceList{}, map[string]time.Time{}
			keys := []string{"a", "ab", "b"}
			for range 100 {
				key := rapid.SampledFrom(keys).Draw(t, "key")
				switch rapid.IntRange(0, 6).Draw(t, "step") {
				case 0:
					node[key] = rapid.SampledFrom([]string{`{"cost":1}`, `{"cost":2}`, ""}).Draw(t, "cost")
					if node[key] == "" {
						delete(node, key)
					}
					showsAt[key] = time.Now().Add(time.Minute)
				case 1:
					shelf.Drop(&tenantryv1.SessionDrop{Tenant: "t", Kind: costs, Key: key})
					showsAt[key] = time.Now()
				case 2:
					shelf.AddInputs(node.inputs(), &Key{Tenant: "t"})
				case 3:
					shelf.Sweep(func(string) bool { return false })
				default:
					shelf.pass(25 * time.Second)
					shelf.Prolong(node.renewal())
				}
				for _, key := range keys {
					got := s.cost(key)
					if got != "" && got != node.fields(key) && !time.Now().Before(showsAt[key]) {
						t.Fatalf("%s has the fields %q, and the node %v", key, got, node)
					}
				}
				if s.Stats().Bytes > s.size {
					t.Fatalf("%+v", s.Stats())
				}
			}
		})
	})
}

func TestReleasedTenantTakesNoInputs(t *testing.T) {
	s := NewStore(1 << 20)
	shelf := leased(s, s.Now())
	shelf.Keep(Key{Tenant: "t"}, result("1"), s.Now())
	shelf.Sweep(func(string) bool { return true })
	shelf.AddInputs(priceList{"a": `{"cost":1}`}.inputs(), nil)
	if s.Stats().Copies > 0 {
		t.Error("no drop would reach these copies")
	}
}

func TestUnknownTenantWithRenewalsIsReleased(t *testing.T) {
	s := NewStore(1 << 20)
	shelf := leased(s, s.Now())
	shelf.Prolong(priceList{}.renewal())
	if got := shelf.Sweep(func(string) bool { return false }); !slices.Equal(got, []string{"t"}) {
		t.Errorf("released %q", got)
	}
}

func TestRosterYieldsToAResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStore(1 << 20)
		shelf := leased(s, s.Now())
		shelf.AddInputs(priceList{}.inputs(), &Key{Tenant: "t"})
		if s.cost("a") != Absent || s.View(0, "t", s.Now()).Read(costs, rosterKey) != nil {
			t.Error("the roster must serve decisions, and no reads")
		}
		unkept := result(`{"cost":1}`)
		unkept.KeepMs = 0
		shelf.Keep(Key{Tenant: "t", Kind: costs, Key: "a"}, unkept, s.Now())
		if s.cost("a") != "" {
			t.Error("an item that was read is still absent")
		}
	})
}

func TestFullStoreRenewsOnlyCopiesWithHits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := NewStore(64<<10), priceList{"a": `{"cost":1}`, "b": `{"cost":1}`}
		shelf := leased(s, s.Now())
		shelf.AddInputs(node.inputs(), &Key{Tenant: "t"})
		for i := 0; s.HasRoom(); i++ {
			shelf.Keep(Key{Tenant: fmt.Sprint(i)}, result("1"), s.Now())
		}
		s.cost("a")
		shelf.pass(40 * time.Second)
		shelf.Prolong(node.renewal())
		shelf.pass(40 * time.Second)
		if a, b := s.cost("a"), s.cost("b"); a == "" || b != "" {
			t.Errorf("got the fields %q and %q", a, b)
		}
	})
}
