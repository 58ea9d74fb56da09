package node

import (
	"log/slog"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// warningLine is the time between two lines about one mistake. Each refresh of a role finds it
// again.
const warningLine = 10 * time.Minute

// warnings logs permissions with a mistake. One mistake does not hide the others.
type warnings struct {
	log   *slog.Logger
	paces [kinds.Mistakes]warningPace
}

func (w *warnings) report(found kinds.Warning) {
	leftOut, isDue := w.paces[found.Mistake].count()
	if !isDue {
		return
	}
	log := w.log.With("tenant", found.Tenant, "kind", found.Kind, "key", found.Key,
		"error", found.Advice(), "left_out", leftOut)
	switch found.Mistake {
	case kinds.Negation:
		log.Warn("a permission with a sign of negation denies nothing")
	case kinds.SpacedPermission:
		log.Warn("white space does not separate operations")
	case kinds.IdleException:
		log.Warn("an exception matches no permission")
	default:
		log.Warn("a star inside a permission is not a wildcard")
	}
}

// warningPace bounds the lines about one mistake.
type warningPace struct {
	mu      sync.Mutex
	next    time.Time
	leftOut int
}

// count reports whether a line is due, and how many were left out before it.
func (p *warningPace) count() (leftOut int, isDue bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Before(p.next) {
		p.leftOut++
		return 0, false
	}
	leftOut = p.leftOut
	p.next, p.leftOut = now.Add(warningLine), 0
	return leftOut, true
}
