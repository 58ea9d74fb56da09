package samplewrapper

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// Publisher publishes change events. Publish returns when the bus has acknowledged the event.
type Publisher interface {
	Publish(ctx context.Context, tenant, topic string, payload []byte) error
}

// Config configures a [Wrapper].
type Config struct {
	// Kinds is the domain: "crm", the default, "saas", or "shop".
	Kinds string
	// Tenants is the number of tenants named tenant-0001, tenant-0002, and so on. Others always
	// exist: "123" and [SpecTenant], or "acme" of a shop.
	Tenants int
	// Items is the minimum number of credit configs, roles, users, and configs of each tenant.
	// Generated items follow the named ones. At most 100,000.
	Items int
	// Users is the minimum number of users of each tenant, with their balances. At most 1,000,000.
	Users int
	// Latency is added to each read.
	Latency time.Duration
	// Publisher publishes changes. Nil: no events.
	Publisher Publisher
	// Namespace is the first part of the channel names on the index page. Default: [Namespace].
	Namespace string
	// Logger defaults to none.
	Logger *slog.Logger
}

// SpecTenant is the tenant in the examples of the specification.
const SpecTenant = "b0a6e370-c1e5-43d1-94e0-55ed792274c4"

// Wrapper is the sample origin.
type Wrapper struct {
	cfg     Config
	mux     *http.ServeMux
	domain  *domain
	counts  map[string]*counts
	store   *store
	outbox  *outbox
	started string // makes event IDs unique across restarts
	events  atomic.Uint64
}

// New returns a Wrapper. It does no I/O and starts nothing.
func New(cfg Config) *Wrapper {
	cfg.Namespace = cmp.Or(cfg.Namespace, Namespace(cfg.Kinds))
	cfg.Items = min(max(cfg.Items, 0), 100_000)
	cfg.Users = min(max(cfg.Users, cfg.Items), 1_000_000)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	w := &Wrapper{
		cfg: cfg, mux: http.NewServeMux(), domain: domainOf(cfg.Kinds), counts: make(map[string]*counts),
		store: newStore(cfg.Items, cfg.Users), outbox: newOutbox(cfg.Publisher, cfg.Logger),
		started: strconv.FormatInt(time.Now().UnixNano(), 36),
	}
	w.route()
	return w
}

// Run retries events that the bus has not acknowledged, for at most an hour each. It returns when
// ctx ends.
func (w *Wrapper) Run(ctx context.Context) error { return w.outbox.run(ctx) }

// ServeHTTP implements [http.Handler].
func (w *Wrapper) ServeHTTP(rw http.ResponseWriter, req *http.Request) { w.mux.ServeHTTP(rw, req) }

func (w *Wrapper) route() {
	tenant := w.domain.prefix
	for _, f := range w.domain.families {
		n := w.count(f.name)
		w.mux.HandleFunc("GET "+tenant+f.itemPattern(), counted(&n.One, w.get(f)))
		w.mux.HandleFunc("PUT "+tenant+f.itemPattern(), counted(&n.Put, w.put(f)))
		w.mux.HandleFunc("DELETE "+tenant+f.itemPattern(), counted(&n.Delete, w.remove(f)))
		if f.listed {
			w.mux.HandleFunc("GET "+tenant+f.listPath(), counted(&n.List, w.list(f)))
		}
		if f.hasCredits() {
			w.mux.HandleFunc("POST "+tenant+spendPattern, counted(&n.Put, w.spend(f)))
		}
	}
	for _, name := range w.domain.logs {
		w.mux.HandleFunc("GET "+tenant+name+"/{path...}", counted(&w.count(name).One, w.getLog(name)))
	}
	w.mux.HandleFunc("GET /stats", w.stats)
	w.mux.HandleFunc("GET /{$}", w.index)
	w.mux.HandleFunc("/", noSuchPath)
}

// hasTenant reports whether the tenant exists.
func (w *Wrapper) hasTenant(tenant string) bool {
	if slices.Contains(w.domain.tenants, tenant) {
		return true
	}
	if len(tenant) < len("tenant-0001") || tenant[:len("tenant-")] != "tenant-" {
		return false
	}
	n, err := strconv.Atoi(tenant[len("tenant-"):])
	return err == nil && n >= 1 && n <= w.cfg.Tenants && TenantName(n) == tenant
}

// TenantName returns the name of the n-th numbered tenant, starting at 1.
func TenantName(n int) string { return fmt.Sprintf("tenant-%04d", n) }

// counts has the number of requests of a family by method.
type counts struct{ One, List, Put, Delete atomic.Uint64 }

// count returns the counts of a family. Only route may call it, because the map is not locked.
func (w *Wrapper) count(name string) *counts {
	if w.counts[name] == nil {
		w.counts[name] = new(counts)
	}
	return w.counts[name]
}

// counted counts every request, including failed ones.
func counted(n *atomic.Uint64, h http.HandlerFunc) http.HandlerFunc {
	return func(rw http.ResponseWriter, req *http.Request) {
		n.Add(1)
		h(rw, req)
	}
}

// stats returns the number of requests so far.
func (w *Wrapper) stats(rw http.ResponseWriter, _ *http.Request) {
	type family struct {
		One    uint64 `json:"one"`
		List   uint64 `json:"list"`
		Put    uint64 `json:"put"`
		Delete uint64 `json:"delete"`
	}
	families, reads := make(map[string]family), uint64(0)
	for name, c := range w.counts {
		f := family{c.One.Load(), c.List.Load(), c.Put.Load(), c.Delete.Load()}
		families[name] = f
		reads += f.One + f.List
	}
	write(rw, http.StatusOK, encode(map[string]any{
		"reads": reads, "families": families, "unannounced": len(w.outbox.slots),
	}))
}

// noSuchPath returns plain text. A 404 in JSON would mean that an item does not exist.
func noSuchPath(rw http.ResponseWriter, _ *http.Request) {
	http.Error(rw, "unknown path or method; GET / lists them", http.StatusNotFound)
}

// index lists the tenants and paths.
func (w *Wrapper) index(rw http.ResponseWriter, _ *http.Request) {
	rw.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprint(rw, "Sample origin for Tenantry.\n\nTenants: ", strings.Join(w.domain.tenants, ", "))
	if w.cfg.Tenants > 0 {
		fmt.Fprintf(rw, ", %s to %s", TenantName(1), TenantName(w.cfg.Tenants))
	}
	fmt.Fprint(rw, "\n\n")
	prefix := w.domain.prefix
	for _, f := range w.domain.families {
		if f.listed {
			fmt.Fprintf(rw, "GET             %s%s[?page=N]\n", prefix, f.listPath())
		}
		if f.hasCredits() {
			fmt.Fprintf(rw, "POST            %s%s  {\"operation\": NAME}\n", prefix, spendPattern)
		}
		fmt.Fprintf(rw, "GET PUT DELETE  %s%s\n", prefix, f.itemPattern())
		fmt.Fprintf(rw, "                  events on %s:{tenant}:%s", w.cfg.Namespace, f.topic)
		if key := seedKeys(f.table, 0)[0]; key != "" {
			fmt.Fprintf(rw, "; example key %s", key)
		}
		fmt.Fprintln(rw)
	}
	for _, name := range w.domain.logs {
		fmt.Fprintf(rw, "GET             %s%s/{path}\n", prefix, name)
	}
	fmt.Fprintf(rw, "GET             /stats                        number of requests\n\n%s\n",
		w.domain.example)
}
