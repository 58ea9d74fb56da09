package rest

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// TenantHeader names the tenant of a request whose path does not.
const TenantHeader = "X-Tenant-Id"

// Handler serves the REST routes.
type Handler struct {
	middleware  *request.Middleware
	entitlement *entitlement.Service
	dispatcher  *dispatch.Dispatcher
	proxy       Proxy // nil: on-demand kinds are not served
	node        string
	routes      []route
}

// route is a path and the function that answers it.
type route struct {
	pattern []string
	verbs   []string // the methods of HTTP
	handler routeFunc
	method  *request.Method
	isWatch bool
}

// routeFunc answers a request. Args are the segments that matched the pattern's "{…}".
type routeFunc func(ctx context.Context, r *http.Request, args []string) (response, error)

type response interface {
	// code is the code for the metrics. 0 is a success.
	code() connect.Code
	send(w http.ResponseWriter, r *http.Request)
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if res := h.route(w, r); res != nil {
		res.send(w, r) // a watch stays here, so its stack should be small
	}
}

// route is respond for the route that matches the path.
func (h *Handler) route(w http.ResponseWriter, r *http.Request) response {
	segments := splitPath(r.URL)
	for i := range h.routes {
		if args, ok := matchPath(h.routes[i].pattern, segments); ok {
			return h.respond(w, r, &h.routes[i], args)
		}
	}
	writeError(w, http.StatusNotFound, "unknown_path", "no such path")
	return nil
}

// respond returns the response of a route. It sends errors itself, and returns nil.
func (h *Handler) respond(w http.ResponseWriter, r *http.Request, to *route,
	args []string) response {
	if !slices.Contains(to.verbs, r.Method) {
		w.Header().Set("Allow", strings.Join(to.verbs, ", "))
		writeError(w, http.StatusMethodNotAllowed, "unknown_method",
			"only "+strings.Join(to.verbs, " and "))
		return nil
	}
	ctx, call := to.method.Start(r.Context(), r.Header)
	res, err := h.call(ctx, &call, r, to, args)
	w.Header().Set("Tenantry-Node", h.node)
	if err != nil {
		e := h.middleware.Fail(ctx, &call, err)
		if to.isWatch {
			refuseWatch(w, r, e)
		} else {
			WriteError(w, e)
		}
		return nil
	}
	if stream, ok := res.(*watch); ok {
		stream.call = call // its result is not known yet
	} else {
		call.End(res.code())
	}
	return res
}

// describe adds attributes of a request and its response to the span. The response may be nil.
func (h *Handler) describe(ctx context.Context, call *request.Call, r *http.Request, args []string,
	res response) {
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		call.Describe(request.TenantAttribute(args[0]))
		if len(args) > 1 {
			call.Describe(request.KindAttribute(args[1]))
		}
	} else if tenant, err := h.tenantOf(ctx, r); err == nil {
		call.Describe(request.TenantAttribute(tenant))
	}
	if document, ok := res.(jsonResponse); ok {
		call.Describe(request.FreshnessAttributes(tenantryv1.Freshness_State(document.state)+1,
			tenantryv1.Freshness_Source(document.source)+1)...)
	}
}

// call authenticates a request and calls its route. A panic becomes an error.
func (h *Handler) call(ctx context.Context, call *request.Call, r *http.Request, to *route,
	args []string) (res response, err error) {
	defer request.Recover(func(panicked error) { err = panicked })
	if ctx, err = h.middleware.Identify(ctx, r.Header); err != nil {
		return nil, err
	}
	if res, err = to.handler(ctx, r, args); err != nil {
		res = nil
	}
	if call.IsRecorded() {
		h.describe(ctx, call, r, args, res)
	}
	return res, err
}

// jsonResponse is a JSON document with its freshness.
type jsonResponse struct {
	body   []byte
	state  cache.State
	source cache.Source
	age    time.Duration
	node   string // another node that answered; empty: this one
}

func (res jsonResponse) code() connect.Code { return 0 }

// send sends the document, or 304 if the caller has it.
func (res jsonResponse) send(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	if res.node != "" {
		h.Set("Tenantry-Node", res.node)
	}
	setFreshness(h, res.state, res.age)
	setCaching(h)
	etag := `"` + strconv.FormatUint(xxhash.Sum64(res.body), 16) + `"`
	h.Set("ETag", etag)
	if r.Method != http.MethodPost && etagMatches(r.Header.Values("If-None-Match"), etag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	WriteJSON(w, http.StatusOK, res.body)
}

// setCaching makes HTTP caches revalidate an answer, and keep it apart for each tenant.
func setCaching(h http.Header) {
	h.Set("Cache-Control", "private, no-cache")
	h.Add("Vary", TenantHeader+", Authorization") // CORS adds its own
}

func setFreshness(h http.Header, state cache.State, age time.Duration) {
	h.Set("Tenantry-Freshness", state.String())
	h.Set("Age", strconv.FormatInt(int64(max(age, 0)/time.Second), 10))
}

// etagMatches reports whether an If-None-Match header has the tag, by weak comparison.
func etagMatches(values []string, etag string) bool {
	for _, value := range values {
		for tag := range strings.SplitSeq(value, ",") {
			tag = strings.TrimSpace(tag)
			if tag == "*" || strings.TrimPrefix(tag, "W/") == etag {
				return true
			}
		}
	}
	return false
}

// WriteError sends an error as REST callers get it.
func WriteError(w http.ResponseWriter, e *request.Error) {
	h := w.Header()
	setCaching(h)
	if f := e.Freshness; f != nil {
		setFreshness(h, cache.State(f.GetState()-1), f.GetAge().AsDuration())
	}
	switch e.Code {
	case connect.CodeUnavailable, connect.CodeResourceExhausted:
		h.Set("Retry-After", e.RetryAfter())
	case connect.CodeUnauthenticated:
		h.Set("WWW-Authenticate", "Bearer")
	}
	body := errorBody{Error: e.Message, Reason: e.StableReason()}
	if cause, ok := errors.AsType[*entitlement.NotConfiguredError](e); ok {
		body.Operation = cause.Operation
	}
	body.send(w, e.HTTPStatus())
}

type errorBody struct {
	Error     string `json:"error"`
	Operation string `json:"operation,omitempty"`
	Reason    string `json:"reason"`
}

func (b errorBody) send(w http.ResponseWriter, status int) {
	body, _ := Marshal(b)
	WriteJSON(w, status, body)
}

func writeError(w http.ResponseWriter, status int, reason, message string) {
	errorBody{Error: message, Reason: reason}.send(w, status)
}

// WriteJSON sends a JSON body.
func WriteJSON(w http.ResponseWriter, status int, body []byte) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails if the caller closed the connection
}

// Marshal encodes JSON and does not change raw JSON or "<" in it.
func Marshal(v any) ([]byte, error) {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return []byte(strings.TrimSuffix(b.String(), "\n")), err
}
