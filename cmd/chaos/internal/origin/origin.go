package origin

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// Origin is the service. It is an [http.Handler]. Create it with [New].
type Origin struct {
	// Paged gives the lists of all tenants two pages. Set it before the first request.
	Paged bool

	log          *history.Log
	families     []family
	views        []view
	items        []item
	byName       map[string]int // tenant/topic/key
	firstEntries []int32        // in the history, by item
	perFamily    int
	shape        *Shape // nil: each family has perFamily items
	// slowShare is the part of the requests, per thousand, that are slow without a fault.
	slowShare int
	fault     atomic.Pointer[Fault]
	busyPaths sync.Map // see BusyWallets
	storage   atomic.Pointer[Storage]
	text      string // for greedy tenants

	mu        sync.Mutex
	requests  []request
	lists     []listRead
	workers   workers
	smallPool workers // for greedy tenants
}

// item is the constant part of an item.
type item struct {
	tenant, key string
	family      *family
	versioned   bool   // documents have versions
	role        string // of a user, as JSON
}

// request is a request that the origin received.
type request struct {
	at            history.Time
	list, balance bool
	collection    string // of a list, such as roles
	// These need a [Limit].
	queued          time.Duration
	wasted, refused bool
}

// Fault is a fault of the origin. The zero value means none.
type Fault struct {
	// Before and After are the longest delays before and after the lookup.
	Before, After time.Duration
	// Status replaces the answer; 0 means none.
	Status int
	// Hang never answers, or never ends the body if InBody is set.
	Hang bool
	// InBody breaks the connection within the body.
	InBody bool
	// Lists limits the fault to lists.
	Lists bool
	// Share is the part of the requests that the fault affects, from 0 to 1.
	Share float64
}

// New returns an origin with perFamily items of each family for each tenant, and adds them to the
// log. Without a fault, slowShare of 1,000 requests are slow.
func New(log *history.Log, tenants, perFamily, slowShare int) *Origin {
	o := newEmpty(log)
	o.perFamily, o.slowShare = perFamily, slowShare
	live := liveBalances(log.Kinds)
	for t := range tenants {
		for f := range o.families {
			if o.families[f].topic == plans {
				plan := item{tenant: Tenant(t), key: Tenant(t), family: &o.families[f], versioned: t%3 != 0}
				o.Commit(o.add(plan), false)
				continue
			}
			for k := range perFamily {
				versioned := (live || o.families[f].topic != balances) && (t+k)%3 != 0
				index := o.add(item{Tenant(t), key(k), &o.families[f], versioned, strconv.Quote(key(k))})
				o.Commit(index, k == 2 && index%3 == 0) // some begin as absent
			}
		}
	}
	return o
}

func newEmpty(log *history.Log) *Origin {
	all := families(liveBalances(log.Kinds))
	if IsSaaS(log.Kinds) {
		all = saasFamilies()
	}
	o := &Origin{
		log: log, families: all, views: views(all), byName: make(map[string]int),
		text: strings.Repeat("x", networkChunk),
	}
	o.SetStorage(Storage{})
	return o
}

func key(k int) string { return "k" + strconv.Itoa(k) }

// Tenant returns the name of a tenant.
func Tenant(t int) string { return fmt.Sprintf("t%d", t) }

// add adds an item without a commit, and returns its index.
func (o *Origin) add(i item) int {
	var entries []history.Entry
	for _, v := range i.family.views {
		kind := slices.IndexFunc(o.views, func(other view) bool { return other.kind == v.kind })
		entries = append(entries, history.Entry{Kind: kind, Key: i.key})
	}
	name := i.tenant + "/" + i.family.topic + "/" + i.key
	o.firstEntries = append(o.firstEntries, int32(len(o.log.Entries)))
	index := o.log.Add(&history.Item{Tenant: i.tenant, Name: name}, entries...)
	o.items = append(o.items, i)
	o.byName[name] = index
	return index
}

// Entries returns the indexes of the history's entries by tenant.
func (o *Origin) Entries() (byTenant map[string][]int32) {
	byTenant = make(map[string][]int32)
	for e, entry := range o.log.Entries {
		tenant := o.items[entry.Item].tenant
		byTenant[tenant] = append(byTenant[tenant], int32(e))
	}
	return byTenant
}

// Set replaces the current fault.
func (o *Origin) Set(f Fault) { o.fault.Store(&f) }

// Requests returns the number of requests from one time to another: for lists, for items, and for
// balances, which nodes keep for only a few seconds.
func (o *Origin) Requests(from, to history.Time) (lists, items, balances int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.requests {
		switch {
		case r.at <= from || r.at > to:
		case r.list:
			lists++
		case r.balance:
			balances++
		default:
			items++
		}
	}
	return lists, items, balances
}

// Lists returns the number of requests for the lists of some collections, from one time to another.
func (o *Origin) Lists(collections []string, from, to history.Time) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.requests {
		if r.at > from && r.at <= to && slices.Contains(collections, r.collection) {
			n++
		}
	}
	return n
}

// Peak returns the most requests within a second that ended from one time to another: for lists,
// and in all.
func (o *Origin) Peak(from, to history.Time) (lists, all int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	first, listsNow := 0, 0
	for i, r := range o.requests {
		if r.list {
			listsNow++
		}
		for ; r.at-o.requests[first].at > time.Second; first++ {
			if o.requests[first].list {
				listsNow--
			}
		}
		if r.at >= from && r.at <= to {
			lists, all = max(lists, listsNow), max(all, i+1-first)
		}
	}
	return lists, all
}

// ServeHTTP answers with a document or a list, or fails as the fault demands.
func (o *Origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path
	// A list is /api/tenants/T/collection.
	list := strings.Count(path, "/") == 4 && !strings.HasSuffix(path, "/"+KindPlan)
	if isGreedy(r) {
		o.serveGreedy(w, r, list)
		return
	}
	var collection string
	if list {
		collection = strings.Clone(path[strings.LastIndex(path, "/")+1:])
	}
	o.mu.Lock()
	number := len(o.requests)
	o.requests = append(o.requests, request{
		at: o.log.Now(), list: list, balance: strings.HasSuffix(path, "/credits"),
		collection: collection,
	})
	o.mu.Unlock()
	tenant, _, _ := strings.Cut(strings.TrimPrefix(path, "/api/tenants/"), "/")
	if !o.work(r.Context(), number, tenant) {
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	f := o.faultOf(path, list)
	if !delay(r.Context(), f.Before) {
		return
	}
	at, cached := o.storage.Load().cachedAt(o.log.Now(), r.RequestURI)
	isFirst := r.Header.Get("If-None-Match") == ""
	body, next := snapshot{o, at, isFirst}.lookup(path, r.URL.RawQuery)
	if list {
		o.noteList(r, body, next)
	}
	if !delay(r.Context(), f.After) {
		return
	}
	switch {
	case f.Hang && !f.InBody:
		<-r.Context().Done()
		return
	case f.Status != 0:
		w.Header().Set("Content-Type", "text/html")
		w.WriteHeader(f.Status)
		return
	}
	if cached {
		w.Header().Set("Age", strconv.Itoa(int((o.log.Now() - at).Seconds())))
	}
	if next != "" {
		w.Header().Set("Link", "<"+next+`>; rel="next"`)
	}
	answer(w, r, f, body)
}

// faultOf returns the fault of one request: the current one, or a short delay before or after
// the lookup.
func (o *Origin) faultOf(path string, list bool) Fault {
	f := o.fault.Load()
	if f != nil && (list || !f.Lists) && rand.Float64() < f.Share {
		return *f
	}
	if o.shape != nil {
		return Fault{} // its limit determines the delay
	}
	if _, isBusy := o.busyPaths.Load(path); isBusy {
		return Fault{Before: busyLatency, After: busyLatency}
	}
	most := 3 * time.Millisecond
	if rand.IntN(1000) < o.slowShare {
		most = 600 * time.Millisecond
	}
	if rand.IntN(2) == 0 {
		return Fault{Before: most}
	}
	return Fault{After: most}
}

// delay waits for a random time and reports whether the client still waits.
func delay(ctx context.Context, most time.Duration) bool {
	if most <= 0 {
		return true
	}
	select {
	case <-time.After(rand.N(most)):
		return true
	case <-ctx.Done():
		return false
	}
}

// answer sends a document, or 404 if it is empty.
func answer(w http.ResponseWriter, r *http.Request, f Fault, body string) {
	w.Header().Set("Content-Type", "application/json")
	if body == "" {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"error":"not found"}`)
		return
	}
	etag := fmt.Sprintf(`"%x"`, xxhash.Sum64String(body))
	w.Header().Set("ETag", etag)
	if r.Header.Get("If-None-Match") == etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	if !f.InBody {
		_, _ = io.WriteString(w, body)
		return
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = io.WriteString(w, body[:len(body)/2])
	_ = http.NewResponseController(w).Flush()
	if f.Hang {
		<-r.Context().Done()
	}
	panic(http.ErrAbortHandler)
}

// snapshot is the data that the origin showed at a time.
type snapshot struct {
	*Origin
	at history.Time
	// isFirst means that the reader may have no earlier state.
	isFirst bool
}

// lookup returns the document of a path, or an empty one, and the next page of a list.
func (o snapshot) lookup(path, query string) (body, next string) {
	parts := strings.Split(strings.Trim(path, "/"), "/") // api tenants T collection [key [suffix]]
	if len(parts) < 4 {
		return "", ""
	}
	tenant, collection, rest := parts[2], parts[3], append(slices.Clone(parts[4:]), "", "")
	for _, f := range o.families {
		for _, v := range f.views {
			switch {
			case collection == KindPlan && v.kind == KindPlan:
				return o.document(tenant, &f, &v, tenant), ""
			case rest[0] == "" && v.critical && collection == v.listName():
				return o.list(tenant, &f, &v, path, query)
			case rest[0] != "" && collection == v.collection && rest[1] == v.suffix:
				return o.document(tenant, &f, &v, rest[0]), ""
			}
		}
	}
	return "", ""
}

func (o snapshot) document(tenant string, f *family, v *view, key string) string {
	index, ok := o.byName[tenant+"/"+f.topic+"/"+key]
	if !ok {
		return ""
	}
	show := o.log.Items[index].Shown
	if o.isFirst {
		show = o.log.Items[index].ShowFirst
	}
	if c := show(o.at); !c.Absent {
		return v.render(&o.items[index], c)
	}
	return ""
}

// firstPage is the number of documents on the first page of a list that has two.
const firstPage = 2

// list returns all documents of a view. The lists of the tenants t7, t17, … t97 have two pages,
// unless the second would be empty. So a list can grow while its first page stays the same.
func (o snapshot) list(tenant string, f *family, v *view, path, query string) (body, next string) {
	if _, known := o.byName[tenant+"/"+f.topic+"/k0"]; !known {
		return "", ""
	}
	if o.shape != nil {
		return o.page(tenant, f, v, path, query)
	}
	var documents []string
	paged := o.Paged || strings.HasSuffix(tenant, "7") && len(tenant) <= len("t97")
	for k := range o.perFamily {
		switch d := o.document(tenant, f, v, key(k)); {
		case d == "":
		case !paged || (k >= firstPage) == (query == "page=2"):
			documents = append(documents, d)
		case k >= firstPage:
			next = path + "?page=2"
		}
	}
	return "[" + strings.Join(documents, ",") + "]", next
}
