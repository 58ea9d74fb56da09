package lists

import (
	"cmp"
	"errors"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
)

func TestPrefersList(t *testing.T) {
	const g, listed, now = 1, 100, 200
	pages := func(n uint16) func(*Schedule) { return func(s *Schedule) { s.Pages = n } }
	failed := func(refused bool) func(*Schedule) {
		return func(s *Schedule) { s.NoteFailure(g, now, time.Hour, errors.ErrUnsupported, refused) }
	}
	hopeless := func(s *Schedule) { s.NoteListed(g, listed, 0, errors.ErrUnsupported) }
	for name, c := range map[string]struct {
		history func(*Schedule)
		need    Need
		entries int
		least   int // items for the list; 0: no number is enough
	}{
		"unknown pages":       {pages(0), Need{}, 0, 21},
		"one page":            {pages(1), Need{}, 100, 5},
		"ten pages":           {pages(10), Need{}, 100, 41},
		"a long page":         {pages(1), Need{}, 4000, 81},
		"on demand":           {pages(1), Need{OnDemand: true}, 100, 25},
		"on demand, tiny":     {pages(1), Need{OnDemand: true}, 1, 2},
		"due anyway":          {pages(1), Need{OnDemand: true, IsDue: true}, 100, 1},
		"left by the last":    {pages(1), Need{Since: listed}, 100, 0},
		"failed":              {failed(false), Need{IsDue: true, HasCaller: true}, 0, 0},
		"failed, next try":    {failed(false), Need{At: clock.End}, 0, 21},
		"refused":             {failed(true), Need{}, 0, 0},
		"refused, a caller":   {failed(true), Need{HasCaller: true}, 0, 1},
		"absent or too large": {hopeless, Need{IsDue: true}, 0, 0},
	} {
		s, n := new(Schedule), c.need
		s.NoteListed(g, listed, 0, nil)
		c.history(s)
		n.Since, n.At = cmp.Or(n.Since, now), cmp.Or(n.At, now)
		for n.Items = 1; n.Items < 200; n.Items++ {
			if got := s.PrefersList(&n, c.entries, g); got != (c.least > 0 && n.Items >= c.least) {
				t.Fatalf("%s: %v for %d items", name, got, n.Items)
			}
		}
	}
}
