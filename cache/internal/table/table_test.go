package table

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/due"
)

type user struct{}

func (user) Name() string           { return "acme" }
func (user) KeptFor() time.Duration { return 0 }
func (user) Evicted(string)         {}

func newTable(limit int64) *Table {
	b := NewBudget(1<<30, func(string) int64 { return limit }, rand.New(rand.NewPCG(1, 2)))
	a, t := new(Account), new(Table)
	b.Open(a, user{}, new(sync.Mutex))
	a.Add(t, Critical, user{})
	return t
}

// A table behaves like a map until it loses an entry, and then it is no longer complete.
func TestTableBehavesLikeAMap(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		limit := rapid.SampledFrom([]int64{2 << 10, 4 << 10, 1 << 20}).Draw(r, "limit")
		all, model := newTable(limit), map[string]*Entry{}
		all.SetRest(new(Draft).Entry())
		keys := rapid.StringMatching(`[a-f]{1,2}`)
		r.Repeat(map[string]func(*rapid.T){
			"put": func(r *rapid.T) {
				size := rapid.IntRange(0, 3000).Draw(r, "size")
				d := Draft{Key: keys.Draw(r, "key"), Value: make([]byte, size)}
				_, model[d.Key] = all.Put(&d)
			},
			"put absences": func(r *rapid.T) {
				for _, key := range rapid.SliceOfN(keys, 1, 40).Draw(r, "keys") {
					_, model[key] = all.Put(&Draft{Key: key, Head: Head{Absent: true}})
				}
			},
			"delete": func(r *rapid.T) {
				if e := all.Get(keys.Draw(r, "key")); e != nil {
					all.Delete(e)
					delete(model, e.Key())
				}
			},
			"": func(r *rapid.T) {
				if got, want := all.slots.Load().absences, all.Count((*Entry).isAbsence); int(got) != want {
					r.Fatalf("counted %d absences, want %d", got, want)
				}
				kept := 0
				for key, want := range model {
					got, isOwn := all.Lookup(all.account.budget.Hash(key), key)
					if isOwn {
						kept++
					}
					if got != want && (got != nil || limit == 1<<20) {
						r.Fatalf("%s is %v, want %v", key, got, want)
					}
				}
				if n := all.account.Bytes(); all.Len() != kept || n != all.Charged() || n > limit {
					r.Fatalf("%d entries, want %d; charged %d bytes for %d", all.Len(), kept, n, all.Charged())
				}
			},
		})
	})
}

func TestCollidingKeys(t *testing.T) {
	s := newSlots(minSlots)
	for _, key := range []string{"a", "b", "c"} {
		_, slot := s.find(0, key)
		s.put(slot, (&Draft{Key: key}).Entry())
	}
	s.at[1].Store(tombstone)
	if e, _ := s.find(0, "c"); e == nil || e.Key() != "c" {
		t.Errorf("behind a tombstone: %v", e)
	}
	if e, slot := s.find(0, "b"); e != nil || slot != 1 {
		t.Errorf("a removed key: %v in slot %d", e, slot)
	}
}

func TestEntryHasItsDraft(t *testing.T) {
	if entrySize != 64 {
		t.Errorf("the head has %d bytes, want one cache line", entrySize)
	}
	rapid.Check(t, func(r *rapid.T) {
		d := Draft{
			Key:   rapid.String().Draw(r, "key"),
			Value: bytes.Repeat([]byte("v"), rapid.IntRange(0, 100_000).Draw(r, "size")),
			ETag:  strings.Repeat("e", rapid.IntRange(0, MaxETag).Draw(r, "ETag")),
		}
		d.Next = rapid.SampledFrom([]due.Reason{due.None, due.Second, due.Confirm}).Draw(r, "next")
		if d.Next == due.Confirm {
			d.Due = clock.Instant(rapid.Int64().Draw(r, "due"))
		}
		d.Parsed = strings.Repeat("p", rapid.IntRange(0, 100_000).Draw(r, "parsed"))
		e := d.Entry()
		got := e.Draft()
		got.Parsed = e.Parsed()
		if !reflect.DeepEqual(got, d) {
			r.Fatalf("got %.80v, want %.80v", got, d)
		}
		least := EntryBytes(len(d.Key) + len(d.Value) + len(d.Parsed) + len(d.ETag))
		if e.Bytes() < least {
			r.Fatalf("it counts %d bytes, and has at least %d", e.Bytes(), least)
		}
	})
}

func TestReadsCountBeforeFirstEviction(t *testing.T) {
	all := newTable(1 << 20)
	_, first := all.Put(&Draft{Key: "a"})
	for _, key := range []string{"b", "c"} {
		all.Put(&Draft{Key: key})
		all.MarkRead(first)
	}
	if got := frequency(first.use.Load(), all.epoch.Load()); got != 2 {
		t.Errorf("the frequency is %d, want 2", got)
	}
}

func TestNewEntryGoesLast(t *testing.T) {
	for _, byRecency := range []bool{false, true} {
		if evictionRank(0, 0, byRecency) >= evictionRank(maxFrequency, 1, byRecency) {
			t.Errorf("a new entry goes before an older one (by recency: %t)", byRecency)
		}
	}
}
