package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
)

// Route says what the requests of an application need.
type Route struct {
	// Pattern is a pattern of [http.ServeMux] without a host, such as "GET /leads/{id}". A wildcard
	// may also have a suffix, as in "{id}.pdf".
	Pattern string
	// Operation is the one that the user must be allowed to run. It is empty if Public is set.
	Operation string
	// SkipCredits checks neither the cost nor the balance.
	SkipCredits bool
	// Public lets everybody pass.
	Public bool
	// EncodedSlashes names the wildcards that may contain %2F, with spaces between them.
	EncodedSlashes string
	// Current makes the decision show every change before the request.
	Current bool
}

// question returns the question for a user's request. UserField names the user in errors.
func (r *Route) question(tenant, user, userField string) *entitlement.Question {
	q := &entitlement.Question{
		Question: decision.ForUser(tenant, r.Operation, user, r.SkipCredits), UserField: userField,
	}
	q.Bounds.SetCurrent(r.Current)
	return q
}

func (r *Route) check() error {
	switch {
	case r.Pattern == "":
		return errors.New(`has no route; write one such as "GET /leads/{id}"`)
	case r.Public && (r.Operation != "" || r.SkipCredits):
		return errors.New("is public, so operation and skip_credits have no effect; remove them")
	case r.Public && r.Current:
		return errors.New("is public, so current has no effect; remove it")
	case r.Public:
		return nil
	case r.Operation == "":
		return errors.New("has no operation; write one, or public: true")
	}
	if problem := decision.KeyProblem(r.Operation); problem != "" {
		return errors.New("has an invalid operation: " + problem)
	}
	return nil
}

// Routes selects the route of a request. It is immutable. Nil has no routes.
type Routes struct {
	all   []*route
	exact tree
	// loose has the patterns in lower case, and without a trailing slash.
	loose tree
	// byPattern has the routes with wildcards, by method and path.
	byPattern map[[2]string]*route
}

// route is a valid [Route].
type route struct {
	Route
	pattern

	index   int   // in the list
	slashed []int // the positions of the wildcards in EncodedSlashes
	// tenantByName is the position of the first wildcard that matches [tenantName], or -1.
	tenantByName int
}

// tenantName matches the wildcards that hold the tenant without a setting. Others, such as {org},
// may hold a slug that the identity does not have.
var tenantName = regexp.MustCompile(`(?i)^tenant([_-]?id)?$`)

// noWildcard is a name that no wildcard has.
const noWildcard = "-"

// tenantPosition returns the index of the wildcard with the tenant, or -1. Configured is
// [TenantSource.Wildcard].
func (r *route) tenantPosition(configured string) int {
	if configured != "" {
		return r.position(configured)
	}
	return r.tenantByName
}

// RouteError is a mistake in a list of routes.
type RouteError struct {
	// Index is the position of the route in the list.
	Index int
	Err   error
}

func (e *RouteError) Error() string { return fmt.Sprintf("route %d %v", e.Index+1, e.Err) }

// NewRoutes checks routes. The error joins a [*RouteError] for each invalid one.
func NewRoutes(list []Route) (*Routes, error) {
	rs := &Routes{byPattern: make(map[[2]string]*route)}
	var errs []error
	for i := range list {
		if err := rs.add(&list[i], i); err != nil {
			errs = append(errs, &RouteError{i, err})
		}
	}
	for _, r := range rs.all {
		if err := rs.checkReachable(r); err != nil {
			errs = append(errs, &RouteError{r.index, err})
		}
	}
	return rs, errors.Join(errs...)
}

func (rs *Routes) add(given *Route, index int) error {
	if err := given.check(); err != nil {
		return err
	}
	p, err := parsePattern(given.Pattern)
	if err != nil {
		return err
	}
	r := &route{Route: *given, pattern: p, index: index}
	r.tenantByName = slices.IndexFunc(p.segments, func(s segment) bool {
		return tenantName.MatchString(s.name)
	})
	for name := range strings.FieldsSeq(r.EncodedSlashes) {
		position := r.position(name)
		if position < 0 {
			return fmt.Errorf("has no wildcard %.70q; let encoded_slashes name one, such as id for {id}",
				name)
		}
		r.slashed = append(r.slashed, position)
	}
	for _, other := range rs.exact.place(&p).leaves {
		if other.covers(&p) && p.covers(other.pattern) {
			return fmt.Errorf("conflicts with %q: both match the same requests; remove one of them",
				other.route.Pattern)
		}
	}
	rs.all = append(rs.all, r)
	rs.exact.add(&r.pattern, r)
	rs.loose.add(r.loosened(), r)
	if strings.Contains(r.path, "{") {
		rs.byPattern[[2]string{r.method, r.path}] = r
	}
	return nil
}

var anyWildcard = regexp.MustCompile(`\{[^/]*}`)

// checkReachable fails if a plain request for a route is refused.
func (rs *Routes) checkReachable(r *route) error {
	path := r.path
	if strings.HasSuffix(path, "/") {
		path += "{rest}"
	}
	path = anyWildcard.ReplaceAllString(strings.TrimSuffix(path, "{$}"), "0x0")
	found := rs.find(cmp.Or(r.method, http.MethodGet), path, noWildcard)
	switch found.refused {
	case "", noRoute, twoRoutes: // another method or a longer path may still reach it
		return nil
	case otherRoute:
		return fmt.Errorf("would refuse each request, because a tolerant application may select %q; "+
			"change one of them", found.rival.Pattern)
	}
	_, why, _ := strings.Cut(string(found.refused), ": ")
	return fmt.Errorf("would refuse each request, because %s; change the route", why)
}

// CheckTenantWildcard checks that each guarded route can take its tenant from the wildcard with a
// name. The error joins a [*RouteError] for each one that cannot.
func (rs *Routes) CheckTenantWildcard(name string) error {
	if rs == nil {
		return nil
	}
	var errs []error
	for _, r := range rs.all {
		if err := r.checkTenantWildcard(name); err != nil {
			errs = append(errs, &RouteError{r.index, err})
		}
	}
	return errors.Join(errs...)
}

func (r *route) checkTenantWildcard(name string) error {
	position := r.position(name)
	switch {
	case r.Public:
		return nil
	case position < 0 || r.segments[position].kind != wildcard:
		return fmt.Errorf("lacks the wildcard {%.70s} of gateway.tenant_from; add it, or make the "+
			"route public and let the application check the user", name)
	case len(r.slashed) > 0 && slices.Min(r.slashed) <= position:
		return fmt.Errorf("permits encoded slashes in or before {%.70s}, so an application may see "+
			"another tenant; remove that wildcard from encoded_slashes", name)
	}
	return nil
}
