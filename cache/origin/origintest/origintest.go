// Package origintest is for Tenantry's own tests. It puts a [Source] in memory behind a real
// [origin.Reader], so that reads pass the real guard: its queue, time-outs, retries, and breakers.
// It opens no socket and starts no goroutine, so it works in a bubble of testing/synctest.
package origintest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync"
	"testing/iotest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cache/origin"
)

// Source is the service behind a reader. Its values need not be JSON, but its ETags need quotes.
//
// [cache.ErrAbsent] becomes the status 404, [cache.ErrNotModified] becomes 304, and a [StatusError]
// its own status. The reader finds a [*cache.FaultError] in the body of a response. Any
// other error is a failure to connect.
type Source interface {
	// Item returns an item.
	Item(ctx context.Context, tenant string, kind *cache.Kind,
		key, etag string) (cache.Document, error)
	// Items is called for each page of a list. It returns all items after a key, which is empty for
	// the first page. If the result has a PageSize, the page ends after that many items.
	Items(ctx context.Context, tenant string, kind *cache.Kind,
		after, etag string) ([]cache.Document, cache.ListResult, error)
}

// StatusError is the error with which a [Source] sends an HTTP status.
type StatusError int

func (s StatusError) Error() string { return fmt.Sprint("status ", int(s)) }

// Reader is an [origin.Reader] that learns each kind at its first read.
type Reader struct {
	*origin.Reader

	mu    sync.Mutex
	known map[*cache.Kind]bool
	kinds []origin.Kind
}

// WithDefaults gives each required field that is zero, except for URL, the value of a node without
// a configuration file. So does Retries, for which a negative value means none.
func WithDefaults(cfg origin.Config) origin.Config {
	cfg.Timeout = cmp.Or(cfg.Timeout, 2*time.Second)
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, 8<<20)
	cfg.Retries = max(cmp.Or(cfg.Retries, 2), 0)
	cfg.Concurrency = cmp.Or(cfg.Concurrency, 64)
	cfg.Faults = cmp.Or(cfg.Faults, faults.New())
	if cfg.TenantConcurrency == nil {
		cfg.TenantConcurrency = func(string) int { return 0 }
	}
	if cfg.AheadBytes == nil {
		cfg.AheadBytes = func() int64 { return 64 << 20 }
	}
	if cfg.CutOff == nil {
		cfg.CutOff = func(string) {}
	}
	if cfg.TenantRefused == nil {
		cfg.TenantRefused = func(string) {}
	}
	return cfg
}

// New returns a reader of a source. It sets URL and Wrap of cfg, and applies [WithDefaults]. It
// panics if the result is invalid.
func New(source Source, cfg origin.Config) *Reader {
	cfg.URL = "http://origin.invalid"
	cfg.Wrap = func(http.RoundTripper) http.RoundTripper { return server{source} }
	r, err := origin.New(WithDefaults(cfg), nil, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		panic(err)
	}
	return &Reader{Reader: r, known: make(map[*cache.Kind]bool)}
}

// Get implements [cache.Origin].
func (r *Reader) Get(ctx context.Context, tenant string, kind *cache.Kind,
	key, etag string) (cache.Document, error) {
	return r.Reader.Get(r.learn(ctx, kind), tenant, kind, key, etag)
}

// List implements [cache.Origin].
func (r *Reader) List(ctx context.Context, tenant string, kind *cache.Kind, etag string,
	page func([]cache.Document, time.Duration) error) (cache.ListResult, error) {
	return r.Reader.List(r.learn(ctx, kind), tenant, kind, etag, page)
}

type kindKey struct{}

// learn gives a kind its paths, and returns a context that tells the server the kind.
func (r *Reader) learn(ctx context.Context, kind *cache.Kind) context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.known[kind] {
		r.known[kind] = true
		r.kinds = append(r.kinds, origin.Kind{
			Name: kind.Name, Definition: kind.Definition, Document: document{},
			ItemPath: "/{tenant}/item?key={key}", ListPath: "/{tenant}/list",
		})
		apply, err := r.PrepareKinds(r.kinds)
		if err != nil {
			panic(err)
		}
		apply()
	}
	return context.WithValue(ctx, kindKey{}, kind)
}

// document is a [cache.Document] in a body. It implements [origin.Mapping].
type document struct {
	Key       string `json:"key"`
	Value     []byte `json:"value"`
	Version   uint64 `json:"version"`
	Versioned bool   `json:"versioned"`
}

func (document) Map(text []byte) (key string, value []byte, version uint64, versioned bool,
	err error) {
	var d document
	err = json.Unmarshal(text, &d)
	return d.Key, d.Value, d.Version, d.Versioned, err
}

// server answers the requests of a reader in the goroutine of the read.
type server struct{ source Source }

func (s server) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	kind := ctx.Value(kindKey{}).(*cache.Kind)
	tenant := req.Header.Get("X-Tenant-Id")
	etag := req.Header.Get("If-None-Match")
	query := req.URL.Query()

	if key := query.Get("key"); key != "" {
		d, err := s.source.Item(ctx, tenant, kind, key, etag)
		return respond(ctx, newHeader(d.ETag, d.Age), document{key, d.Value, d.Version, d.Versioned}, err)
	}

	docs, list, err := s.source.Items(ctx, tenant, kind, query.Get("after"), etag)
	header := newHeader(list.ETag, list.Age)
	link := `<list>; rel="first"` // without a next one, it shows that the list ends here
	if list.PageSize > 0 && len(docs) > list.PageSize {
		docs = docs[:list.PageSize]
		link = fmt.Sprintf(`<list?after=%s>; rel="next"`, url.QueryEscape(docs[len(docs)-1].Key))
	}
	header.Set("Link", link)
	page := make([]document, len(docs))
	for i, d := range docs {
		page[i] = document{d.Key, d.Value, d.Version, d.Versioned}
	}
	return respond(ctx, header, page, err)
}

func newHeader(etag string, age time.Duration) http.Header {
	h := make(http.Header)
	h.Set("Content-Type", "application/json")
	h.Set("ETag", etag)
	h.Set("Age", strconv.Itoa(int(age/time.Second)))
	return h
}

// respond turns the result of a source into a response. If that comes too late, the reader learns
// only that it had a connection.
func respond(ctx context.Context, h http.Header, body any, err error) (*http.Response, error) {
	status := StatusError(http.StatusOK)
	var fault *cache.FaultError
	switch {
	case ctx.Err() != nil:
		httptrace.ContextClientTrace(ctx).GotConn(httptrace.GotConnInfo{})
		return nil, ctx.Err()
	case errors.Is(err, cache.ErrAbsent):
		status = http.StatusNotFound
	case errors.Is(err, cache.ErrNotModified):
		status = http.StatusNotModified
	case errors.As(err, &fault):
		return newResponse(status, h, iotest.ErrReader(fault)), nil
	case err != nil && !errors.As(err, &status):
		return nil, err
	}
	text, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	return newResponse(status, h, bytes.NewReader(text)), nil
}

func newResponse(status StatusError, h http.Header, body io.Reader) *http.Response {
	return &http.Response{
		StatusCode: int(status), Header: h, Body: io.NopCloser(body), ContentLength: -1,
	}
}
