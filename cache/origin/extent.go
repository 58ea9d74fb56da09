package origin

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/cache"
)

// extent collects what the pages of a list say about its end. Many servers cut a list at a default
// limit and name no next page. A part of a list must not pass for the whole.
type extent struct {
	count   int  // documents so far, usable or not
	keyless bool // one of them has no usable key
	pages   int
	// total is from the last page. If an earlier one was larger, a row was deleted in between, and
	// another may have moved to a page that was already read.
	total, largestTotal int
	// The last page has said that it is the last one, or that the total is unknown.
	ends, totalUnknown bool
	hidesNext          bool // of the last page
}

// addPage reads the header and the body of a page, whose documents count already.
func (e *extent) addPage(k *kind, resp response) {
	h := resp.header
	e.pages++
	e.ends = e.pages > 1 || len(h.Values("X-Next-Page")) > 0 || pageRelation.MatchString(h.Get("Link"))
	e.totalUnknown = strings.HasSuffix(h.Get("Content-Range"), "/*")
	total, hasTotal := headerTotal(h)
	e.total = total
	e.ends = e.ends || (hasTotal && total == e.count)
	if k.Extent != nil {
		total, ends := k.Extent(resp.body, e.count)
		e.total, e.ends = max(e.total, total), e.ends || ends
	}
	e.hidesNext = k.HidesNext != nil && k.HidesNext(resp.body, e.count)
	e.largestTotal = max(e.largestTotal, e.total)
}

// headerTotal returns the largest total that a header names.
func headerTotal(h http.Header) (total int, ok bool) {
	_, ofRange, _ := strings.Cut(h.Get("Content-Range"), "/")
	for _, text := range []string{h.Get("X-Total-Count"), h.Get("X-Total"), ofRange} {
		if n, err := strconv.Atoi(text); err == nil {
			total, ok = max(total, n), true
		}
	}
	return total, ok
}

// pageRelation finds a link that only a server with pages sends.
var pageRelation = regexp.MustCompile(`(?i);\s*rel="?(first|last)\b`)

// gap judges a list whose last page has arrived.
func (e *extent) gap(k *kind, isSnapshot bool) cache.Gap {
	switch {
	case e.total > e.count:
		return cache.GapLargerTotal
	case e.pages > 1 && (!isSnapshot || e.largestTotal > e.count):
		return cache.GapMovedRows
	case e.keyless:
		return cache.GapKeyless
	case e.ends:
		return cache.NoGap
	case e.count > 0 && e.totalUnknown:
		return cache.GapUnknownTotal
	case isUsualLimit(e.count), (e.count > 0 && k.list.asksFor(e.count)):
		return cache.GapUsualLength
	case e.hidesNext: // also without documents: a filter can empty a page that has a successor
		return cache.GapEnvelope
	}
	return cache.NoGap
}

// isUsualLimit reports whether common servers end a list at this length by default.
func isUsualLimit(length int) bool {
	return slices.Contains([]int{
		10, 15, 20, 25, 30, 50, 100, 200, 250, 500, 1000, 2000, 2500, 5000, 10_000,
	}, length)
}

// limitParameter finds the name of a parameter that limits a page.
var limitParameter = regexp.MustCompile(`(?i)limit|size|per.?page|top|take|first|max|rows|count`)

// asksFor reports whether the query of a list limits it to this length.
func (t template) asksFor(length int) bool {
	query, _ := url.ParseQuery(t.query)
	for name, values := range query {
		if slices.Contains(values, strconv.Itoa(length)) && limitParameter.MatchString(name) {
			return true
		}
	}
	return false
}
