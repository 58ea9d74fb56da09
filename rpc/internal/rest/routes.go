package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// New returns a handler with all routes. Without a proxy, on-demand kinds are not
// served. Node is the name of this node.
func New(m *request.Middleware, d *dispatch.Dispatcher, s *entitlement.Service, p Proxy,
	node string) *Handler {
	h := &Handler{middleware: m, dispatcher: d, entitlement: s, proxy: p, node: node}
	h.handleJSON("/api/credits/check/{operation}", h.credits, paramUser, paramQuantity,
		paramAcceptStale)
	h.handleJSON("/api/authorize/{operation}", h.authorize, paramUser, paramSkipCredits,
		paramQuantity, paramAcceptStale)
	h.handleJSON("POST /api/authorize", h.authorizeMany, paramSkipCredits, paramQuantity,
		paramAcceptStale)
	h.handleJSON("/api/users/{userId}", h.document(entitlement.KindUser, "userId", nil))
	h.handleJSON("/api/users/{userId}/status",
		h.document(entitlement.KindUserStatus, "userId", userStatus))
	h.handleJSON("/api/hierarchy/{entityId}", h.document(entitlement.KindHierarchy, "entityId", nil))
	h.handleJSON("/api/roles/{roleId}/permissions",
		h.document(entitlement.KindRole, "roleId", permissions))
	h.handleJSON("/api/configs/{name}", h.document(entitlement.KindConfig, "name", config))
	h.handleJSON("/v1/tenants/{tenant}/entries/{kind}/{key}", h.entry)
	h.handle("/v1/tenants/{tenant}/watch", h.watch)
	h.handleProxy("/api/history/{path...}", entitlement.KindHistory)
	h.handleProxy("/api/audit-logs/{path...}", entitlement.KindAuditLog)
	return h
}

// handle adds a route. It serves GET and HEAD, unless the pattern begins with "POST ".
func (h *Handler) handle(pattern string, f routeFunc) {
	pattern, isPost := strings.CutPrefix(pattern, "POST ")
	verbs := []string{http.MethodGet, http.MethodHead}
	if isPost {
		verbs = []string{http.MethodPost}
	}
	h.routes = append(h.routes, route{
		pattern: strings.Split(pattern[1:], "/"), handler: f, method: h.middleware.Method(pattern),
		verbs: verbs, isWatch: strings.HasSuffix(pattern, "/watch"),
	})
}

type jsonFunc func(ctx context.Context, r *http.Request, args []string) (jsonResponse, error)

// handleJSON adds a route that this node answers itself. Parameters are the names that its query
// may have besides the bounds. The request's Form has their values.
func (h *Handler) handleJSON(pattern string, f jsonFunc, parameters ...string) {
	parameters = append(parameters, paramMaxAge, paramCurrent)
	h.handle(pattern, func(ctx context.Context, r *http.Request, args []string) (response, error) {
		var err error
		if r.Form, err = parseQuery(r.URL.RawQuery, parameters...); err != nil {
			return nil, err
		}
		return f(ctx, r, args)
	})
}

// tenantOf returns the tenant from the header. Without a header, it is the caller's only tenant,
// unless the query asks for another.
func (h *Handler) tenantOf(ctx context.Context, r *http.Request) (string, error) {
	values := r.Header.Values(TenantHeader)
	if len(values) > 1 {
		return "", request.InvalidField(TenantHeader, "given more than once")
	}
	if len(values) == 1 {
		return h.middleware.Names.Tenant(values[0]), request.ValidateTenant(TenantHeader, values[0])
	}
	c := request.CallerFromContext(ctx)
	if c == nil || c.Tenants.Single() == "" {
		return "", request.InvalidField(TenantHeader, "missing")
	}
	tenant := c.Tenants.Single()
	if name := otherTenant(r.URL.RawQuery, tenant, h.middleware.Names.Tenant); name != "" {
		return "", request.InvalidField(TenantHeader,
			fmt.Sprintf("missing; the parameter %.40q does not select a tenant", name))
	}
	return tenant, nil
}

func (h *Handler) entry(ctx context.Context, r *http.Request,
	args []string) (jsonResponse, error) {
	k := request.Key{Tenant: args[0], Kind: args[1], Key: args[2]}
	res, err := h.get(ctx, r, k, "key")
	return toJSONResponse(&res), err
}

// get reads an entry. Field is the name of its key in the path.
func (h *Handler) get(ctx context.Context, r *http.Request, k request.Key,
	field string) (dispatch.Result, error) {
	bounds, err := parseBounds(r.Form)
	if err != nil {
		return dispatch.Result{}, err
	}
	k = h.middleware.Names.Key(k)
	return h.dispatcher.Get(ctx, k, field, bounds)
}

func toJSONResponse(res *dispatch.Result) jsonResponse {
	r := jsonResponse{body: res.Value, state: res.State, source: res.Source, age: res.Age}
	if res.Remote != nil {
		r.node = res.Remote.Node
	}
	return r
}

// document returns a route for the values of a kind. Field is the name of the key in the path.
// Convert makes the response of a value. If it is nil, the route sends values as they are.
func (h *Handler) document(kind, field string,
	convert func(k request.Key, value []byte) (any, error)) jsonFunc {
	return func(ctx context.Context, r *http.Request, args []string) (jsonResponse, error) {
		tenant, err := h.tenantOf(ctx, r)
		if err != nil {
			return jsonResponse{}, err
		}
		k := request.Key{Tenant: tenant, Kind: kind, Key: args[0]}
		value, err := h.get(ctx, r, k, field)
		res := toJSONResponse(&value)
		if err != nil || convert == nil {
			return res, err
		}
		document, err := convert(k, value.Value)
		if err != nil {
			return jsonResponse{}, err
		}
		res.body, err = Marshal(document)
		return res, err
	}
}

func permissions(k request.Key, value []byte) (any, error) {
	_, raw, err := entitlement.ParsePermissions(k, value)
	return struct {
		RoleID      string          `json:"roleId"`
		Permissions json.RawMessage `json:"permissions"`
	}{k.Key, raw}, err
}

func userStatus(k request.Key, value []byte) (any, error) {
	u, err := entitlement.ParseUserStatus(k, value)
	return struct {
		UserID string          `json:"userId"`
		Status json.RawMessage `json:"status"`
		Roles  json.RawMessage `json:"roles"`
	}{k.Key, u.RawStatus, u.RawRoles}, err
}

func config(k request.Key, value []byte) (any, error) {
	raw, err := entitlement.ParseConfig(k, value)
	return struct {
		Name  string          `json:"name"`
		Value json.RawMessage `json:"value"`
	}{k.Key, raw}, err
}

// maxSegments bounds the segments of a REST path.
const maxSegments = 32

// splitPath returns the decoded segments of a path. It cleans nothing, and an encoded slash or
// dot stays in its segment. It returns nil for a path that is too long or does not begin with a
// slash.
func splitPath(u *url.URL) []string {
	path, encoded := u.RawPath, true
	if path == "" {
		// Path is decoded, and each of its slashes was sent as a slash.
		path, encoded = u.Path, false
	}
	path, rooted := strings.CutPrefix(path, "/")
	if !rooted || strings.Count(path, "/") >= maxSegments {
		return nil
	}
	parts := strings.Split(path, "/")
	if !encoded {
		return parts
	}
	for i, p := range parts {
		decoded, err := url.PathUnescape(p)
		if err != nil {
			return nil
		}
		parts[i] = decoded
	}
	return parts
}

// matchPath matches segments with a pattern, and returns those that matched its "{…}". Each
// matches one segment, and "{…...}" at the end matches any number.
func matchPath(pattern, parts []string) ([]string, bool) {
	last := len(pattern) - 1
	rest := strings.HasSuffix(pattern[last], "...}")
	if len(pattern) != len(parts) && (!rest || len(parts) < last) {
		return nil, false
	}
	args := make([]string, 0, 3)
	for i, want := range pattern {
		switch {
		case rest && i == last:
			args = append(args, parts[i:]...)
		case strings.HasPrefix(want, "{"):
			args = append(args, parts[i])
		case want != parts[i]:
			return nil, false
		}
	}
	return args, true
}
