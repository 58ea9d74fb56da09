package origin

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/tenantry/tenantry/cache"
)

// routeAdvice comes before any advice about origin.absent, which would turn a wrong path into a
// FRESH absence of all items.
const routeAdvice = "check the path in origin.one, or set it to null if the origin has only a list"

// listError adapts the error of a response to a list. It never advises origin.absent for a route
// that may be missing: all items behind it would then count as absent, and be FRESH.
func (x *exchange) listError(status int, err error) error {
	route := fmt.Sprintf("GET %.120s", x.to.url.EscapedPath())
	absent := errors.Is(err, cache.ErrAbsent)
	switch {
	case x.isAmended && (absent || mayLackRoute(status)):
		return fault(reasonStatus, "%w for a later page, to whose link the node has added the query of "+
			"origin.list; only if the link's cursor holds that query, set origin.cursor_has_filters: true",
			statusError(status))
	case x.isLaterPage && (absent || mayLackRoute(status)):
		return fault(reasonStatus, "%w for a later page of the list", statusError(status))
	case absent:
		return fmt.Errorf("%s: %w", route, err)
	case mayLackRoute(status):
		return fault(reasonStatus, "%w; check the path in origin.list; if the origin has no %s, set "+
			"kinds.overrides.%s to {enabled: false}, or to {origin: {list: null}} to read single items",
			statusError(status), route, x.kind.Name)
	}
	return err
}

// mayLackRoute reports whether servers answer an unknown route with the status. Some take its last
// part for a parameter of another route, and reject that.
func mayLackRoute(status int) bool {
	switch status {
	case http.StatusBadRequest, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusGone,
		http.StatusUnprocessableEntity, http.StatusNotImplemented:
		return true
	}
	return false
}
