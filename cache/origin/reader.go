package origin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/failsafe-go/failsafe-go"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
)

// Reader reads the origin. It implements [cache.Origin].
type Reader struct {
	cfg  Config
	base *url.URL
	// tenantPath is [Config.TenantPath].
	tenantPath template
	kinds      atomic.Pointer[kindSet]
	// Passthroughs have their own queue, because their bodies may be long.
	readQueue        *fairQueue
	passthroughQueue *fairQueue
	backlog          *backlog
	breakers         *breakers
	retries          failsafe.Executor[any]
	budget           *retryBudget
	transport        *http.Transport
	sender           http.RoundTripper // transport, as [Config.Wrap] wraps it
	logger           *slog.Logger
	faults           *faults.Log
	metrics          *metrics
}

var _ cache.PagedOrigin = (*Reader)(nil)

// ErrNotServed means that the kind has no path for this type of read.
var ErrNotServed = errors.New("the kind has no path at the origin for this read")

// New returns a reader for kinds. A kind belongs to the [cache.Kind] with the same Name and
// Definition. New does no I/O. reg may be nil. The error lists all mistakes in the configuration
// and the path templates.
func New(cfg Config, kinds []Kind, logger *slog.Logger,
	reg prometheus.Registerer) (*Reader, error) {
	cfg = cfg.withDefaults()
	base, err := cfg.check()
	parsed, kindsErr := parseKinds(kinds, cfg.Absent)
	var tenantPath template
	if cfg.TenantPath != "" {
		var pathErr error
		tenantPath, pathErr = parseTemplate(cfg.TenantPath, false)
		err = errors.Join(err, pathErr)
	}
	if err := errors.Join(err, kindsErr); err != nil {
		return nil, err
	}
	m, err := newMetrics(cfg.Exemplar, reg)
	if err != nil {
		return nil, err
	}
	r := &Reader{
		cfg: cfg, base: base, tenantPath: tenantPath,
		readQueue: newFairQueue(cfg), passthroughQueue: newFairQueue(cfg),
		breakers: newBreakers(), retries: newRetries(cfg.Retries), budget: newRetryBudget(),
		transport: newTransport(cfg), logger: logger, faults: cfg.Faults, metrics: m,
	}
	r.backlog = newBacklog(cfg, r.passthroughQueue)
	r.passthroughQueue.onWait = r.backlog.wake
	r.sender = r.transport
	if cfg.Wrap != nil {
		r.sender = cfg.Wrap(r.transport)
	}
	r.kinds.Store(&kindSet{current: parsed})
	return r, nil
}

// PrepareKinds checks other kinds and returns a function that puts them in place of the current
// ones. That function must not overlap with another one of the same reader. Reads of the replaced
// kinds still work until the kinds are replaced again.
func (r *Reader) PrepareKinds(kinds []Kind) (apply func(), err error) {
	parsed, err := parseKinds(kinds, r.cfg.Absent)
	if err != nil {
		return nil, err
	}
	return func() {
		r.kinds.Store(&kindSet{current: parsed, previous: r.kinds.Load().current})
	}, nil
}

func newTransport(cfg Config) *http.Transport {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	dialer := &net.Dialer{Timeout: cfg.Timeout, KeepAlive: 15 * time.Second}
	return &http.Transport{
		Protocols:              protocols,
		DialContext:            dialer.DialContext,
		TLSClientConfig:        cfg.TLS,
		TLSHandshakeTimeout:    cfg.Timeout,
		DisableCompression:     true,
		MaxIdleConns:           2 * cfg.Concurrency,
		MaxIdleConnsPerHost:    2 * cfg.Concurrency,
		IdleConnTimeout:        90 * time.Second,
		MaxResponseHeaderBytes: 64 << 10,
	}
}

// Close closes the idle connections. It does not interrupt reads in flight.
func (r *Reader) Close() { r.transport.CloseIdleConnections() }

// Get implements [cache.Origin]. A fault that wraps [ErrName] means that the tenant or key is
// invalid.
func (r *Reader) Get(ctx context.Context, tenant string, ck *cache.Kind, key,
	etag string) (cache.Document, error) {
	k := r.kinds.Load().find(ck)
	to, err := r.itemTarget(k, tenant, key)
	if err != nil {
		return cache.Document{}, fault(reasonMalformed, "%w", err)
	}
	req := request{
		kind: k, tenant: tenant, key: key, to: to, etag: entityTag(etag),
		maxBytes: r.cfg.MaxBytes, maxDepth: maxDepth,
	}
	if req.etag == "" {
		req.modified = httpDate(etag)
	}
	var doc cache.Document
	var age time.Duration
	req.onHeader = func(h http.Header) { age = responseAge(h) }
	err = r.read(ctx, k.Name, route{tenant: tenant, kind: ck.ID}, req, func(resp response) error {
		var err error
		doc, err = k.parseItem(resp, key, ck.Class == cache.OnDemand)
		return err
	})
	doc.Age = age
	return doc, err
}

// TenantExists asks the origin for a tenant at [Config.TenantPath]. The error is a fault.
func (r *Reader) TenantExists(ctx context.Context, tenant string) (bool, error) {
	k := &kind{Kind: Kind{Name: "tenant", Absent: r.cfg.Absent}}
	if err := checkTenant(tenant); err != nil {
		return false, fault(reasonMalformed, "%w", err)
	}
	to, err := r.tenantPath.expand(r.base, tenant)
	if err != nil {
		return false, fault(reasonMalformed, "%w", err)
	}
	req := request{kind: k, tenant: tenant, to: to, maxBytes: r.cfg.MaxBytes, maxDepth: maxDepth}
	err = r.read(ctx, k.Name, route{tenant: tenant, kind: tenantRoute}, req,
		func(response) error { return nil })
	if errors.Is(err, cache.ErrAbsent) {
		return false, nil
	}
	return err == nil, err
}

// tenantRoute is the kind of the route to TenantPath. Kinds have IDs from 0.
const tenantRoute = -1

func (r *Reader) itemTarget(k *kind, tenant, key string) (target, error) {
	if k.ItemPath == "" {
		return target{}, ErrNotServed
	}
	if err := errors.Join(checkTenant(tenant), checkKey(key)); err != nil {
		return target{}, err
	}
	return k.item.expand(r.base, tenant, key)
}

// read sends the request and passes the response to parse. One time-out, one slot, and one permit
// cover all retries. The error is nil, ErrAbsent, ErrNotModified, or a fault.
func (r *Reader) read(ctx context.Context, kind string, rt route, req request,
	parse func(response) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, r.cfg.Timeout, errTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	a, err := r.admit(ctx, r.readQueue, kind, rt, req)
	if err != nil {
		return err
	}
	err = r.retry(ctx, kind, deadline, func() error {
		started := time.Now()
		resp, err := r.exchange(ctx, req, &a.reached)
		if err == nil {
			err = parse(resp)
		}
		err = classify(ctx, err)
		r.metrics.read(ctx, kind, started, err)
		return err
	})
	a.end(err)
	return err
}

// Config says where the origin is and limits the load on it. Zero values select the defaults.
type Config struct {
	// URL is the base URL, such as "http://127.0.0.1:9000" or "https://wrapper.example/base". It has
	// no user, query, or fragment.
	URL string
	// TenantPath is the path of a tenant for [Reader.TenantExists], such as "/api/tenants/{tenant}".
	// Default: none.
	TenantPath string
	// Timeout limits one read, including the wait for a slot, redirects, retries, and the body. Each
	// page of a list is a read. For a passthrough, it limits the time until the first 64 KiB of the
	// body have arrived, and then the time for each further 64 KiB. Default 2 s.
	Timeout time.Duration
	// ListTimeout limits a whole list. It also limits a passthrough. Default 60 s.
	ListTimeout time.Duration
	// Header returns headers for each request, such as Authorization. They replace the package's own.
	// It must be safe for concurrent use. Nil: no more headers.
	Header func() http.Header
	// TLS is the configuration of https connections. Nil: the default of net/http.
	TLS *tls.Config
	// Wrap returns a transport that sends its requests through another one, for example to trace them.
	// Nil: the requests are sent as they are.
	Wrap func(http.RoundTripper) http.RoundTripper
	// Exemplar returns the labels of an exemplar for the time of a request, or nil. Nil: no exemplars.
	Exemplar func(context.Context) prometheus.Labels
	// Absent says which responses mean that an item does not exist.
	Absent Absence
	// MaxBytes limits each body. Default 8 MiB.
	MaxBytes int64
	// MaxListBytes limits the bodies of all pages of a list together. Default 4 × MaxBytes.
	MaxListBytes int64
	// MaxPages limits the pages of a list. Default 1,000.
	MaxPages int
	// Retries limits how often one read is repeated within Timeout after a transient failure.
	// Default 2. A negative value disables retries.
	Retries int
	// Concurrency limits the reads in flight. Each may hold MaxBytes in memory. As many passthroughs
	// are allowed in addition, so that they delay no read. Default 64.
	Concurrency int
	// TenantConcurrency returns a tenant's limit of reads in flight, at least 1. The same limit
	// applies to the tenant's passthroughs. It is called for each read. The limit should be well below
	// Concurrency, since a tenant whose paths hang occupies that many slots. Default 8.
	TenantConcurrency func(tenant string) int
	// MaxWaiting limits the reads that wait for a slot. Further reads fail at once.
	// Default 64 × Concurrency.
	MaxWaiting int
	// MaxTenantWaiting limits the waiting reads of one tenant. Default MaxWaiting / 2.
	MaxTenantWaiting int
	// AheadBytes returns how many bytes of passthroughs may wait for their receivers. Beyond it, a
	// slow receiver occupies a slot. It is called for each read of a body. Default 64 MiB.
	AheadBytes func() int64
	// CutOff is called when a passthrough ends because its receiver is slow and others need its slot.
	// Default: nothing.
	CutOff func(tenant string)
	// TenantRefused is called for each read that fails because of TenantConcurrency. Default: nothing.
	TenantRefused func(tenant string)
	// Faults gets the failed reads. Default: a new log.
	Faults *faults.Log
}

func (c Config) withDefaults() Config {
	setDefault(&c.Timeout, 2*time.Second)
	setDefault(&c.ListTimeout, 60*time.Second)
	setDefault(&c.MaxBytes, 8<<20)
	setDefault(&c.MaxListBytes, 4*c.MaxBytes)
	setDefault(&c.MaxPages, 1000)
	setDefault(&c.Retries, 2)
	setDefault(&c.Concurrency, 64)
	if c.TenantConcurrency == nil {
		c.TenantConcurrency = func(string) int { return 8 }
	}
	setDefault(&c.MaxWaiting, 64*c.Concurrency)
	setDefault(&c.MaxTenantWaiting, max(c.MaxWaiting/2, 1))
	if c.AheadBytes == nil {
		c.AheadBytes = func() int64 { return 64 << 20 }
	}
	if c.CutOff == nil {
		c.CutOff = func(string) {}
	}
	if c.TenantRefused == nil {
		c.TenantRefused = func(string) {}
	}
	if c.Faults == nil {
		c.Faults = faults.New()
	}
	c.Absent = c.Absent.or(Absence{
		Status: []int{http.StatusNotFound, http.StatusGone}, Body: BodyJSON,
	})
	return c
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// check returns all mistakes at once.
func (c Config) check() (*url.URL, error) {
	base, err := parseBase(c.URL)
	return base, errors.Join(err,
		positive("timeout", c.Timeout), positive("list timeout", c.ListTimeout),
		positive("max bytes", c.MaxBytes), positive("max list bytes", c.MaxListBytes),
		positive("max pages", c.MaxPages), positive("concurrency", c.Concurrency),
		positive("max waiting", c.MaxWaiting), positive("max tenant waiting", c.MaxTenantWaiting))
}

func positive[T int | int64 | time.Duration](name string, value T) error {
	if value > 0 {
		return nil
	}
	return fmt.Errorf("origin: %s must be positive, not %v", name, value)
}

// parseBase does not quote a URL that is invalid or has a user, since it may contain a password.
func parseBase(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return nil, errors.New("origin: invalid url")
	case u.User != nil:
		return nil, errors.New("origin: url must not have a user; use the token")
	case u.Scheme != "http" && u.Scheme != "https", u.Hostname() == "":
		return nil, fmt.Errorf("origin: url %q must be http://host or https://host", text)
	case u.RawQuery != "" || u.ForceQuery || u.Fragment != "":
		return nil, fmt.Errorf("origin: url %q must not have a query or fragment", text)
	}
	return u, nil
}

// CheckToken accepts visible ASCII (RFC 6750). The error does not quote the token.
func CheckToken(token string) error {
	if len(token) > len("Bearer ") && strings.EqualFold(token[:len("Bearer ")], "Bearer ") {
		return errors.New("token begins with Bearer; write only the text after it")
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errors.New("token must be visible ASCII characters without spaces")
	}
	return nil
}

// Kind describes how to read the items of a kind.
type Kind struct {
	Name string
	// ItemPath and ListPath are path templates with {tenant} and {key}, such as
	// "/api/tenants/{tenant}/roles/{key}". [CheckPath] describes them. If ListPath is empty, the kind
	// cannot be listed.
	ItemPath, ListPath string
	// Definition equals the Definition of the [cache.Kind].
	Definition uint64
	// Document parses the origin's documents.
	Document Mapping
	// KeyName says in errors where a document has its key, such as doc.id.
	KeyName string
	// Envelope finds the documents in a response. Nil: a response is a document or an array of
	// documents, and a Link header leads to the next page.
	Envelope Envelope
	// Absent replaces settings of [Config.Absent].
	Absent Absence
	// Header is like [Config.Header] and replaces its headers.
	Header func() http.Header
}

// Mapping parses the JSON text of one document of the origin.
type Mapping interface {
	// Map returns the document's key, its canonical value, and its version. The key is empty if the
	// document does not contain one.
	Map(doc []byte) (key string, value []byte, version uint64, versioned bool, err error)
}

// Envelope finds the documents in the body of a response, which is one JSON value.
type Envelope interface {
	// Item returns the document in a response about one item.
	Item(body []byte) ([]byte, error)
	// Page returns the documents of a page as a JSON array.
	Page(body []byte) ([]byte, error)
	// Next returns where the page after this one is: a URL, which may be relative, or parameters that
	// replace those in the query of this page. Without either, this page is the last, unless its Link
	// header has a next one. The first page has the number 1. Count is the number of documents so far.
	Next(body []byte, page, count int) (link string, query map[string]string, err error)
}

// kind is a Kind with parsed path templates.
type kind struct {
	Kind

	item, list template
	pageSize   atomic.Int64 // documents in the longest page so far
}

// kindSet is the kinds of a reader. It is immutable.
type kindSet struct{ current, previous map[kindKey]*kind }

type kindKey struct {
	name       string
	definition uint64
}

// find returns a kind. One that is neither current nor previous has no path.
func (s *kindSet) find(ck *cache.Kind) *kind {
	key := kindKey{ck.Name, ck.Definition}
	if k := cmp.Or(s.current[key], s.previous[key]); k != nil {
		return k
	}
	return &kind{Kind: Kind{Name: ck.Name}}
}

func parseKinds(kinds []Kind, absent Absence) (map[kindKey]*kind, error) {
	parsed := make(map[kindKey]*kind, len(kinds))
	var errs []error
	for _, k := range kinds {
		k.Absent = k.Absent.or(absent)
		p := &kind{Kind: k}
		parsed[kindKey{k.Name, k.Definition}] = p
		var itemErr, listErr error
		if k.ItemPath != "" {
			p.item, itemErr = parseTemplate(k.ItemPath, true)
		}
		if k.ListPath != "" {
			p.list, listErr = parseTemplate(k.ListPath, false)
		}
		if err := errors.Join(itemErr, listErr); err != nil {
			errs = append(errs, fmt.Errorf("origin: kind %s: %w", k.Name, err))
		}
		if k.Document == nil && (k.ItemPath != "" || k.ListPath != "") {
			errs = append(errs, fmt.Errorf("origin: kind %s: no mapping for its documents", k.Name))
		}
	}
	return parsed, errors.Join(errs...)
}

// parseItem parses the response to a read of key. Cached values must be JSON objects; on-demand
// values may be any JSON value.
func (k *kind) parseItem(resp response, key string, onDemand bool) (cache.Document, error) {
	text := resp.body
	if k.Envelope != nil {
		var err error
		if text, err = k.Envelope.Item(resp.body); err != nil {
			return cache.Document{}, fault(reasonMalformed, "%w", err)
		}
	}
	isNull := len(text) == 0 || string(text) == "null"
	switch {
	case isNull && k.Absent.includes(http.StatusOK):
		return cache.Document{}, cache.ErrAbsent
	case isNull && !onDemand:
		return cache.Document{}, fault(reasonMalformed, "document is empty or null%s",
			k.Absent.adviceFor(http.StatusOK))
	case !onDemand && !startsWith(text, '{'):
		return cache.Document{}, fault(reasonMalformed, "document is not a JSON object, but %.40q", text)
	}
	doc, err := k.parse(text)
	if err != nil {
		isDocument := func(member []byte) bool {
			_, err := k.parse(member)
			return err == nil && startsWith(member, '{')
		}
		return cache.Document{}, fault(reasonMalformed, "%w%s", err,
			advice("origin.document", text, isDocument))
	}
	if doc.Key != "" && doc.Key != key {
		hint := ""
		if strings.EqualFold(doc.Key, key) {
			hint = "; if the origin ignores letter case, set key_case of the kind"
		}
		return cache.Document{}, fault(reasonMismatch,
			"requested key %.80q, received a document with key %.80q%s", key, doc.Key, hint)
	}
	doc.ETag = cmp.Or(resp.etag, resp.modified)
	return doc, nil
}

var errNoValue = errors.New("document has no value")

// parse parses one document. It copies the value, so that a cached value does not keep the whole
// body in memory.
func (k *kind) parse(text []byte) (cache.Document, error) {
	key, value, version, versioned, err := k.Document.Map(text)
	if err == nil && len(value) == 0 {
		err = errNoValue
	}
	if err != nil {
		return cache.Document{}, err
	}
	return cache.Document{
		Key: key, Value: bytes.Clone(value), Version: version, Versioned: versioned,
	}, nil
}
