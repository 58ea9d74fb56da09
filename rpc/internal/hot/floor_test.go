package hot

import (
	"math"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
)

// race has one entry at an owner, and the messages about it that are on their way. The n-th state
// of the entry has the value n.
type race struct {
	*fixture

	hasVersions   bool
	latest, shown int
	reads         []racingRead
	changes       []*feed.Change
}

type racingRead struct {
	start   time.Time
	state   int // -1 until the owner has the read
	fill    dispatch.Fill
	isPlain bool
}

// message returns a state as the owner sends it.
func (r *race) message(n int) *tenantryv1.WatchResponse_Change {
	at := time.Duration(n+1) * time.Millisecond
	res := dispatch.Result{Answer: cache.Answer{AsOf: at, ReadBy: at}}
	if r.hasVersions {
		res.Version = uint64(n + 1)
		res.Versioned = true
	}
	return &tenantryv1.WatchResponse_Change{
		Value: []byte(strconv.Itoa(n)), Freshness: r.dispatcher.Freshness(role("a"), &res),
	}
}

func (r *race) change(hasValue bool) {
	r.latest++
	c := &feed.Change{Entry: feed.Entry{Kind: "role", Key: "a"}, TTL: time.Hour, At: time.Now()}
	if hasValue {
		c.Fresh = r.message(r.latest)
	}
	r.changes = append(r.changes, c)
}

// deliver delivers the next change. The fixture's feed has not seen it, and would cover the reads
// that it has overtaken. So they end without an answer.
func (r *race) deliver() {
	c := r.changes[0]
	r.changes = r.changes[1:]
	sent := r.latest - len(r.changes)
	isOvertaken := func(read racingRead) bool { return read.state >= 0 && read.state < sent }
	r.reads = slices.DeleteFunc(r.reads, isOvertaken)
	r.hub.Lock()
	defer r.hub.Unlock()
	r.tenants[0].Change(c)
}

func (r *race) begin(isPlain, isInput bool) {
	read := racingRead{start: time.Now(), state: -1, isPlain: isPlain && !isInput}
	if isInput {
		read.fill = r.Claim(role("a"))
	}
	r.reads = append(r.reads, read)
}

// advance takes a read to the owner, or back.
func (r *race) advance(i int) {
	read := &r.reads[i]
	if read.state < 0 {
		read.state = r.latest
		return
	}
	res, _ := dispatch.ResultOfChange(r.message(read.state), time.Hour)
	res.Remote.Node = "n1"
	if read.fill != nil {
		read.fill.Finish(res, true)
	} else {
		r.Observe(role("a"), res, read.start, read.isPlain)
	}
	r.shown = max(r.shown, read.state)
	r.reads = slices.Delete(r.reads, i, i+1)
}

func (r *race) check(t *rapid.T) {
	time.Sleep(time.Millisecond)
	res, ok := r.Read(role("a"), math.MaxInt)
	got, _ := strconv.Atoi(string(res.Value))
	if delivered := r.latest - len(r.changes); ok && got < max(r.shown, delivered) {
		t.Fatalf("the copy has state %d, after an answer with %d and a change to %d",
			got, r.shown, delivered)
	}
}

func TestNoCopyIsOlderThanAnEarlierAnswer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			f, stop := newFixture("t")
			defer stop()
			r := &race{fixture: f, hasVersions: rapid.Bool().Draw(t, "versions")}
			advance := func(t *rapid.T) {
				if len(r.reads) > 0 {
					r.advance(rapid.IntRange(0, len(r.reads)-1).Draw(t, "read"))
				}
			}
			for range 4 {
				t.Repeat(map[string]func(*rapid.T){
					"change": func(t *rapid.T) { r.change(rapid.Bool().Draw(t, "value")) },
					"deliver": func(*rapid.T) {
						if len(r.changes) > 0 {
							r.deliver()
						}
					},
					"begin": func(t *rapid.T) {
						r.begin(rapid.Bool().Draw(t, "plain"), rapid.IntRange(0, 3).Draw(t, "input") == 0)
					},
					"advance": advance, "advance too": advance, "": r.check,
				})
			}
			r.tenants[0].plainReads.hits.Add(1000)
			r.tenants[0].decisions.hits.Add(1000)
			r.begin(true, false)
			// Some read is always on its way. At worst, the last one so far brings the slot, and the
			// next one its floor. The first read that begins after that waits behind all others.
			for range 2*len(r.reads) + 2 {
				r.begin(true, false)
				for n := len(r.reads); len(r.reads) == n; r.check(t) {
					r.advance(0)
				}
			}
			if _, ok := r.Read(role("a"), math.MaxInt); !ok {
				t.Error("a value that no longer changes gets no copy")
			}
		})
	})
}
