package outbox

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

const (
	// MaxPeeksPerSecond limits the peeks of a node.
	MaxPeeksPerSecond = 100
	peekSpacing       = time.Second / MaxPeeksPerSecond
	// peekPatience leaves a caller the time for a fence.
	peekPatience = 250 * time.Millisecond
)

// Unchanged reports whether the node has handled each changed row of a tenant's kinds that was
// committed before the call. It costs far less than [Follower.Fence], but it sees neither the
// catalog nor the clock. Calls share the next peek. In doubt, the result is false.
func (f *Follower) Unchanged(ctx context.Context, tenant string, kinds []string) bool {
	if f.relay.usable().format < format3 || !f.proofs.isLikely() {
		return false
	}
	tenant = strings.ToLower(tenant) // with exact names, this errs toward a change
	p := f.peeks.join(tenant, kinds)
	select {
	case <-p.done:
		return p.err == nil && !p.hasChanged(tenant, kinds)
	case <-time.After(peekPatience):
		return false
	case <-ctx.Done():
		return false
	}
}

// peek is one question for the changes since the last proof; see sql/peek.sql.
type peek struct {
	tenants, kinds map[string]bool

	done    chan struct{} // closed when the fields below are set
	changed map[tenantKind]bool
	err     error
}

// tenantKind is a kind of a tenant. An empty name stands for all.
type tenantKind struct{ tenant, kind string }

func (p *peek) hasChanged(tenant string, kinds []string) bool {
	isChanged := func(kind string) bool {
		return p.changed[tenantKind{tenant, kind}] || p.changed[tenantKind{"", kind}]
	}
	return isChanged("") || slices.ContainsFunc(kinds, isChanged)
}

// peeks gathers the callers of the next peek.
type peeks struct {
	wanted chan struct{} // capacity 1; has a value only if next is set

	mu      sync.Mutex
	next    *peek
	handled position // as of the last proof
}

func (all *peeks) setHandled(p position) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.handled = p
}

func (all *peeks) join(tenant string, kinds []string) *peek {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.next == nil {
		all.next = &peek{
			tenants: make(map[string]bool), kinds: make(map[string]bool), done: make(chan struct{}),
		}
		poke(all.wanted)
	}
	all.next.tenants[tenant] = true
	for _, kind := range kinds {
		all.next.kinds[kind] = true
	}
	return all.next
}

// begin returns the next peek. Later callers need another, because it may miss their commits.
func (all *peeks) begin() (*peek, position) {
	all.mu.Lock()
	defer all.mu.Unlock()
	p := all.next
	all.next = nil
	return p, all.handled
}

// peekFunc is [database.peek].
type peekFunc func(context.Context, *peek, position) (map[tenantKind]bool, error)

// run runs one peek after the other, while callers wait for them.
func (all *peeks) run(ctx context.Context, ask peekFunc) {
	var limit pace
	for {
		select {
		case <-all.wanted:
		case <-ctx.Done():
			return
		}
		start := time.Now()
		p, handled := all.begin()
		p.changed, p.err = ask(ctx, p, handled)
		close(p.done)
		if pause := time.Until(limit.after(start, time.Since(start), peekSpacing)); pause > 0 {
			sleep(ctx, pause)
		}
	}
}

func (d database) peek(ctx context.Context, p *peek, since position) (map[tenantKind]bool, error) {
	tenants := sqltext.Array(slices.Collect(maps.Keys(p.tenants)))
	kinds := sqltext.Array(slices.Collect(maps.Keys(p.kinds)))
	rows, err := d.ask(ctx, fmt.Sprintf("select tenant, kind from %s.peek(%s, %d, %s, %s)", d.schema,
		sqltext.Literal(since.Epoch), since.Round, tenants, kinds))
	changed := make(map[tenantKind]bool)
	for _, row := range rows {
		changed[tenantKind{strings.ToLower(string(row[0])), string(row[1])}] = true
	}
	return changed, err
}
