package origin

import (
	"context"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

const (
	plainView = `create or replace view shown_costs as
		select org, name, n, version, ends_at from costs c`
	// parentView lets a row of a parent organization hide a cost. It needs no other table or column,
	// so only a new derivation shows that the entry of costs misses changes.
	parentView = plainView + `
		where not exists (select from costs p where p.org = 'parent-' || c.org and p.name = c.name)`
	// restoreView undoes parentView, and changes no item. It leaves the plain view alone, because
	// each replacement makes the nodes read all costs again.
	restoreView = `do $$ begin if pg_get_viewdef('shown_costs') like '%parent-%' then
		delete from costs c using costs p where p.org = 'parent-' || c.org and p.name = c.name;
		delete from costs where org like 'parent-%';
		` + plainView + `;
	end if; end $$`
)

// WithView changes a [TableKindsFile], so that the nodes read the costs through a view.
func WithView(file string) string {
	return strings.Replace(file, "from costs", "from shown_costs", 1)
}

// HideCosts replaces the view of [WithView], removes the costs among the first items by rows of
// parent organizations, and restores the view. It calls pause between these steps, and returns the
// removed items.
func (t *Tables) HideCosts(ctx context.Context, first int, pause func()) (items []int) {
	for item := range min(first, len(t.o.items)) {
		if t.tableOf(item) == "costs" {
			items = append(items, item)
		}
	}
	t.writing.RLock()
	defer t.writing.RUnlock()
	items = t.claim(items)
	defer t.release(items)

	t.perform(ctx, Transaction{Before: parentView}, t.statements)
	pause()
	t.perform(ctx, Transaction{Items: items, Deletes: true}, t.parentRows)
	pause()
	t.perform(ctx, Transaction{Before: restoreView}, t.statements)
	return items
}

func (t *Tables) parentRows(commits map[int]history.Commit, _ time.Time) *pgx.Batch {
	batch := new(pgx.Batch)
	for item := range commits {
		i := &t.o.items[item]
		batch.Queue("insert into costs (org, name, n) values ($1, $2, 0)", "parent-"+i.tenant, i.key)
	}
	return batch
}
