package origin

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// The query of a kind's path selects its items, often by tenant. Many frameworks leave that query
// out of the links that they write, and a request without it reads the items of all tenants. This
// file keeps the query in each URL that the origin names.

// parameter is a pair of a query.
type parameter struct {
	text        string // as in the query
	name, value string // without escapes
	id          string // see parameterID
}

// parameters returns the pairs of a query in their order. Unlike [url.ParseQuery], it drops none.
func parameters(query string) []parameter {
	var all []parameter
	for text := range strings.SplitSeq(query, "&") {
		if text == "" {
			continue
		}
		name, value, _ := strings.Cut(text, "=")
		name = queryUnescape(name)
		all = append(all, parameter{text, name, queryUnescape(value), parameterID(name)})
	}
	return all
}

// queryUnescape leaves a text with an invalid escape as it is, as most servers do.
func queryUnescape(text string) string {
	if plain, err := url.QueryUnescape(text); err == nil {
		return plain
	}
	return text
}

// elementIndex finds the end of a name such as ids[0].
var elementIndex = regexp.MustCompile(`\[\d*\]$`)

// parameterID is equal for names that some server takes for the same, such as org_id, OrgId, and
// org.id[0].
func parameterID(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, elementIndex.ReplaceAllString(name, ""))
}

// These match the IDs of the parameters that page a list. They must match whole names, because any
// other parameter is a filter, such as account or skip_deleted.
var (
	sizeID = regexp.MustCompile(`^(page|paging|pagination|filter)?(limit|size|pagesize|perpage|` +
		`itemsperpage|len|length|top|take|first|rows|count|max|maxresults|maxitems|maxpagesize)$`)
	positionID = regexp.MustCompile(`^(page|paging|pagination|filter)?(p|page|number|num|no|index|` +
		`current|currentpage|offset|skip|start|startat|startindex|from|since|sinceid|after|cursor|` +
		`cursormark|marker|token|nexttoken|skiptoken)$`)
)

// isSize reports whether a parameter says how long a page is.
func (p parameter) isSize() bool {
	return strings.Trim(p.value, "0123456789") == "" && sizeID.MatchString(p.id)
}

// isStart reports whether a parameter asks for the first page. With another value, from or since
// is a filter.
func (p parameter) isStart() bool {
	isFirst := slices.Contains([]string{"", "0", "1", "-1", "*"}, p.value)
	return isFirst && positionID.MatchString(p.id)
}

// filter is a parameter that each request of a read must have.
type filter struct {
	pairs []parameter // more than one if the query repeats the name
	// isSize says that the origin may choose another value. It must still have one, or page 2 would
	// not begin where page 1 has ended.
	isSize bool
	// hasTenant says that a value names the tenant, and isTenant that it has no other text.
	hasTenant, isTenant bool
}

// filtersOf returns the filters in a query, with the tenant in place of its placeholder.
func filtersOf(query, tenant string) []filter {
	var all []filter
	for _, p := range parameters(query) {
		if p.isStart() {
			continue
		}
		i := slices.IndexFunc(all, func(f filter) bool { return f.pairs[0].id == p.id })
		if i < 0 {
			i = len(all)
			all = append(all, filter{isSize: p.isSize()})
		}
		f := &all[i]
		if strings.Contains(p.text, tenantPlaceholder) {
			f.hasTenant = true
			f.isTenant = p.value == tenantPlaceholder
			p.text = strings.Replace(p.text, tenantPlaceholder, queryEscape(tenant), 1)
			p.value = strings.Replace(p.value, tenantPlaceholder, tenant, 1)
		}
		f.pairs = append(f.pairs, p)
	}
	return all
}

// isIn reports whether a query has the filter as it is. It fails for a different value.
// The error quotes no value, which may be a secret.
func (f *filter) isIn(query []parameter) (bool, error) {
	var found []parameter
	for _, p := range query {
		if p.id == f.pairs[0].id {
			found = append(found, p)
		}
	}
	if f.isSize {
		return len(found) > 0, nil
	}
	for _, p := range found {
		// Frameworks write True for true, and an empty value for one that they have lost.
		means := func(own parameter) bool { return strings.EqualFold(own.value, p.value) }
		if p.value != "" && !slices.ContainsFunc(f.pairs, means) {
			return false, fmt.Errorf("changes the parameter %.80q", p.name)
		}
	}
	isSame := func(a, b parameter) bool { return a.name == b.name && a.value == b.value }
	return slices.EqualFunc(found, f.pairs, isSame), nil
}

// withFilters returns a query that has all filters. One that has them already keeps its text, which
// may be signed. It fails if the query contradicts a filter.
func withFilters(query string, filters []filter) (string, error) {
	all, isChanged := parameters(query), false
	for _, f := range filters {
		isIn, err := f.isIn(all)
		if err != nil {
			return "", err
		}
		if isIn {
			continue
		}
		all = slices.DeleteFunc(all, func(p parameter) bool { return p.id == f.pairs[0].id })
		all = append(all, f.pairs...)
		isChanged = true
	}
	if !isChanged {
		return query, nil
	}
	texts := make([]string, len(all))
	for i, p := range all {
		texts[i] = p.text
	}
	return strings.Join(texts, "&"), nil
}

// checkAddition fails if a caller's query repeats a parameter that names the tenant or the key.
// Most servers would take the caller's value, which comes last.
func (t template) checkAddition(query string) error {
	added := parameters(strings.ReplaceAll(query, ";", "&")) // some servers split there too
	for _, own := range parameters(t.query) {
		repeats := func(p parameter) bool { return p.id == own.id }
		if strings.Contains(own.text, "{") && slices.ContainsFunc(added, repeats) {
			return fmt.Errorf("%w: the kind sets the parameter %.80q; remove it from the query",
				errName, own.name)
		}
	}
	return nil
}
