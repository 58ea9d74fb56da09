package rest

import (
	"fmt"
	"iter"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/nearmiss"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// The parameters of reads and decisions.
const (
	paramUser        = "userId"
	paramSkipCredits = "skipCredits"
	paramQuantity    = "quantity"
	paramMaxAge      = "maxAge"
	paramCurrent     = "current"
	paramAcceptStale = "acceptStale"
)

// parseQuery returns the parameters of a query. It ignores unknown ones, as far as package
// [nearmiss] allows. It also refuses known ones that are empty or repeated. Only the kinds of a
// watch may repeat.
func parseQuery(raw string, known ...string) (url.Values, error) {
	query, err := parseKnown(withoutUnknown(raw, known), known)
	if err != nil {
		return nil, err
	}
	for name := range ignoredNames(raw, query) {
		if problem := whyNotIgnored(name, query, known); problem != "" {
			return nil, request.InvalidField("query", fmt.Sprintf("parameter %.40q %s", name, problem))
		}
	}
	return query, nil
}

// parseKnown parses a query that must have only known parameters.
func parseKnown(raw string, known []string) (url.Values, error) {
	if strings.Contains(raw, ";") {
		return nil, request.InvalidField("query",
			`has a ";"; write "&" between parameters, and "%3B" in a value`)
	}
	query, err := url.ParseQuery(raw)
	if err != nil {
		return nil, request.InvalidField("query", "has invalid percent-encoding")
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		switch values := query[name]; {
		case !slices.Contains(known, name):
			return nil, request.InvalidField("query", fmt.Sprintf(
				"unknown parameter %.40q; this path has only %s", name, strings.Join(known, ", ")))
		case len(values) > 1 && name != "kind":
			return nil, request.InvalidField(name, "given more than once")
		case slices.Contains(values, ""):
			return nil, request.InvalidField(name, "empty")
		}
	}
	return query, nil
}

// withoutUnknown removes the parameters whose names are neither known nor misspelled, however
// their values are encoded. A name also counts behind a ";", which old clients write for "&".
func withoutUnknown(raw string, known []string) string {
	if raw == "" {
		return ""
	}
	matters := func(parameter string) bool {
		name := nameOf(parameter)
		misspells := func(right string) bool { return nearmiss.Misspells(name, right) }
		return slices.ContainsFunc(known, misspells) || (name != paramUser && misspells(paramUser))
	}
	return strings.Join(slices.DeleteFunc(strings.Split(raw, "&"), func(parameter string) bool {
		return !slices.ContainsFunc(strings.Split(parameter, ";"), matters)
	}), "&")
}

// ignoredNames yields the names in a raw query that the parsed one lacks. A name also counts behind
// a ";" or a second "?".
func ignoredNames(raw string, query url.Values) iter.Seq[string] {
	return func(yield func(string) bool) {
		isSeparator := func(r rune) bool { return r == '&' || r == ';' || r == '?' }
		for parameter := range strings.FieldsFuncSeq(raw, isSeparator) {
			if name := nameOf(parameter); !query.Has(name) && !yield(name) {
				return
			}
		}
	}
}

// whyNotIgnored returns how the question would be easier without a parameter, or "".
func whyNotIgnored(name string, query url.Values, known []string) string {
	mayMean := func(right string) bool {
		return slices.Contains(known, right) && !query.Has(right) && nearmiss.MayMean(name, right)
	}
	isBound := nearmiss.Equal(name, "minVersion") || nearmiss.Equal(name, "after")
	switch {
	case slices.Contains(known, name):
		return `follows a second "?"; write "&" between parameters`
	case mayMean(paramUser):
		return "may mean a user; write " + paramUser
	case mayMean(paramQuantity):
		return "may mean a quantity; write " + paramQuantity
	case isBound && slices.Contains(known, paramMaxAge):
		return "is a bound that REST does not have; write maxAge=0s, or use the Connect API"
	}
	return ""
}

// otherTenant returns the name of a parameter that asks for another tenant, or "". Fold returns the
// spelling of a tenant.
func otherTenant(raw, tenant string, fold func(string) string) string {
	query, _ := url.ParseQuery(raw) // it has all parameters that are well-formed
	for _, name := range slices.Sorted(maps.Keys(query)) {
		isTenant := nearmiss.Misspells(name, "tenantId")
		isOther := func(value string) bool { return fold(value) != fold(tenant) }
		if isTenant && slices.ContainsFunc(query[name], isOther) {
			return name
		}
	}
	return ""
}

func nameOf(parameter string) string {
	name, _, _ := strings.Cut(parameter, "=")
	if decoded, err := url.QueryUnescape(name); err == nil {
		return decoded
	}
	return name
}

// parseBool parses a parameter that is false by default.
func parseBool(query url.Values, name string) (bool, error) {
	switch query.Get(name) {
	case "true":
		return true, nil
	case "", "false":
		return false, nil
	}
	return false, request.InvalidField(name, "is not true or false")
}

// parseBounds returns a request with the bounds in a query.
func parseBounds(query url.Values) (*tenantryv1.GetRequest, error) {
	maxAge, err := parseDuration(query, paramMaxAge)
	if err != nil {
		return nil, err
	}
	current, err := parseBool(query, paramCurrent)
	return &tenantryv1.GetRequest{MaxAge: maxAge, Current: current}, err
}

// parseDuration returns a duration in a query, or nil.
func parseDuration(query url.Values, name string) (*durationpb.Duration, error) {
	if !query.Has(name) {
		return nil, nil
	}
	age, err := time.ParseDuration(query.Get(name))
	if err != nil || age < 0 {
		return nil, request.InvalidField(name, "write a duration, such as 0s, 500ms, or 1m")
	}
	return durationpb.New(age), nil
}
