package nemesis

import (
	"context"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/internal/outboxtest"
)

// postgresFaults returns the faults that need PostgreSQL.
func postgresFaults() []fault {
	return []fault{
		{"relay-kill", partNodes, true, true, atRelay(killNode)},
		{"relay-freeze", partNodes, true, true, atRelay(stopNode)},
		{BrokenReload, partNodes, false, false, breakReload},
		{"long-transactions", partTables, false, false, holdTransactions},
		{"rollbacks", partTables, false, false, rollBack},
		{"many-keys", partTables, false, false, changeManyKeys},
		{"truncate", partTables, false, false, truncate},
		{"trigger-off", partTables, false, true, disableTriggers},
		{"trigger-blink", partTables, false, true, bypassTriggers},
		{"held-snapshot", partTables, false, true, holdSnapshot},
		{"open-writer", partTables, false, true, keepWriterOpen},
		{formatUpgrade, partTables, false, true, upgradeFormat},
		{ReplacedView, partTables, false, true, replaceView},
		{"postgres-restart", partOrigin, false, true, crashPostgres},
		{"postgres-promote", partOrigin, false, true, promote(false)},
		{"postgres-restore", partOrigin, false, true, promote(true)},
	}
}

// someItems returns items of the first tenants, which have the most reads.
func (i *injection) someItems() (items []int) {
	const some, first = 8, 90
	for range some {
		items = append(items, i.rand.IntN(min(first, len(i.Log.Items))))
	}
	return items
}

// atRelay injects a fault into a node that relays. On a single Redis, the node first gets the time
// to take a round out of the outbox, which it cannot publish.
func atRelay(f inject) inject {
	return func(ctx context.Context, i *injection) (func() error, error) {
		if relay := i.findRelay(ctx); relay != nil {
			i.nodes = []*testbed.Node{relay}
		}
		bus := i.nodes[0].Bus
		if bus == nil || i.Overlap { // other faults control the link
			return f(ctx, i)
		}
		bus.Set(proxy.Fault{Conns: proxy.OtherConns, FreezeUp: true})
		i.feedRelays(ctx)
		undo, err := f(ctx, i)
		bus.Set(proxy.Fault{Conns: proxy.OtherConns, Disconnect: true}) // drops what it has held
		bus.Set(proxy.Fault{})
		return undo, err
	}
}

// feedRelays commits changes for several rounds, so that each relay may take one.
func (i *injection) feedRelays(ctx context.Context) {
	const pause = 30 * time.Millisecond
	commits := max(4, int(2*i.Config.Poll/pause))
	for range commits {
		i.Cluster.Database.Write(ctx, origin.Transaction{Items: i.someItems()})
		testbed.Sleep(ctx, pause)
	}
}

// findRelay returns the node that relays the most of some changes, or nil.
func (i *injection) findRelay(ctx context.Context) (relay *testbed.Node) {
	rows := func(n *testbed.Node) float64 {
		m, _ := n.Metrics(ctx)
		return m["tenantry_outbox_rows_total"]
	}
	before := make(map[*testbed.Node]float64)
	for _, n := range i.Cluster.Running() {
		before[n] = rows(n)
	}
	i.feedRelays(ctx)
	most := 0.0
	for n, was := range before {
		if more := rows(n) - was; more > most {
			relay, most = n, more
		}
	}
	return relay
}

// holdTransactions commits changes long after later ones. One transaction outlasts the bound.
func holdTransactions(ctx context.Context, i *injection) (func() error, error) {
	var wg sync.WaitGroup
	for _, hold := range []time.Duration{i.upTo(i.hold), i.upTo(i.hold), max(i.hold, i.Config.Bound)} {
		w := origin.Transaction{Items: i.someItems(), Hold: hold}
		wg.Go(func() { i.Cluster.Database.Write(ctx, w) })
	}
	wg.Wait()
	return nil, nil
}

func rollBack(ctx context.Context, i *injection) (func() error, error) {
	return nil, i.repeat(ctx, i.hold/16, func() error {
		i.Cluster.Database.Write(ctx, origin.Transaction{
			Items: i.someItems(), Deletes: i.rand.IntN(4) == 0, Hold: i.upTo(i.hold / 8), Rollback: true,
		})
		return nil
	})
}

// changeManyKeys changes all items of a tenant among many other keys, again and again. So each
// doubt meets entries that were read within the bound.
func changeManyKeys(ctx context.Context, i *injection) (func() error, error) {
	tenant := i.Log.Items[i.someItems()[0]].Tenant
	w := origin.Transaction{Before: origin.ManyKeys(tenant)}
	for index, item := range i.Log.Items {
		if item.Tenant == tenant {
			w.Items = append(w.Items, index)
		}
	}
	return nil, i.repeat(ctx, i.Config.Bound/2, func() error {
		i.Cluster.Database.Write(ctx, w)
		return nil
	})
}

// outlastBound extends a fault until a node that has missed its begin breaks the promise.
func (i *injection) outlastBound() { i.hold = max(i.hold, i.Config.Bound*3/2) }

// truncate empties a table, and later fills it in one transaction.
func truncate(ctx context.Context, i *injection) (func() error, error) {
	tables := origin.TableNames()
	items := i.Cluster.Database.Truncate(ctx, tables[i.rand.IntN(len(tables))])
	i.outlastBound()
	return func() error {
		i.Cluster.Database.Write(ctx, origin.Transaction{Items: items})
		return nil
	}, nil
}

// alterTriggers returns SQL that applies an action of ALTER TABLE to the triggers of a table.
func alterTriggers(table, action string) string {
	return `do $$ declare t record; begin
		for t in select tgname from pg_trigger
			where tgrelid = '` + table + `'::regclass and not tgisinternal
		loop execute format('alter table ` + table + ` ` + action + ` trigger %I', t.tgname); end loop;
	end $$`
}

// withoutTriggers returns a transaction that disables the triggers of a table, and then changes all
// items of the first tenant. The table may also be the join table, or a partition.
func (i *injection) withoutTriggers() (w origin.Transaction, table string) {
	tables := []string{"costs", "roles", "grants", "configs", "balances_0", "balances_1"}
	table = tables[i.rand.IntN(len(tables))]
	for item := range min(30, len(i.Log.Items)) {
		w.Items = append(w.Items, item)
	}
	w.Before = alterTriggers(table, "disable")
	return w, table
}

// disableTriggers disables the triggers of a table, until the migration runs again.
func disableTriggers(ctx context.Context, i *injection) (func() error, error) {
	w, _ := i.withoutTriggers()
	i.Cluster.Database.WriteAlone(ctx, w)
	i.outlastBound()
	return func() error { return i.Cluster.Database.Migrate(context.WithoutCancel(ctx)) }, nil
}

// bypassTriggers disables triggers within one transaction, so that no other one sees them off.
func bypassTriggers(ctx context.Context, i *injection) (func() error, error) {
	w, table := i.withoutTriggers()
	w.After = alterTriggers(table, "enable always")
	i.Cluster.Database.WriteAlone(ctx, w)
	i.outlastBound()
	return func() error { return nil }, nil
}

// holdSnapshot fills the outbox with dead rows that no vacuum can remove. The nodes must rely on
// their proofs again before the snapshot ends.
func holdSnapshot(ctx context.Context, i *injection) (func() error, error) {
	const transactions, changes = 40, 10_000
	release, err := i.Cluster.Database.HoldSnapshot(context.WithoutCancel(ctx))
	if err != nil {
		return nil, err
	}
	defer release()
	for n := 0; n < transactions && ctx.Err() == nil; n++ {
		i.Cluster.Database.Write(ctx, origin.Transaction{
			Before: origin.Ballast(changes), Items: i.someItems(),
		})
	}
	i.outlastBound()
	i.rest(ctx, i.hold)
	return nil, nil
}

// keepWriterOpen keeps two large transactions open beyond the bound. One rolls back. The other
// commits its items behind many other rows, once the nodes have shown that they have proofs.
func keepWriterOpen(ctx context.Context, i *injection) (func() error, error) {
	const changes = 50_000
	i.outlastBound()
	rollsBack := origin.Transaction{
		Before: origin.Ballast(changes), Items: i.someItems(), Hold: i.hold, Rollback: true,
	}
	commits := origin.Transaction{
		Before: origin.Ballast(changes), Items: i.someItems(), Hold: i.hold,
		Await: func() { i.rest(ctx, 0) },
	}
	var wg sync.WaitGroup
	wg.Go(func() { i.Cluster.Database.Write(ctx, rollsBack) })
	wg.Go(func() { i.Cluster.Database.Write(ctx, commits) })
	wg.Wait()
	return func() error { return nil }, nil // the fault lasts while the relay catches up
}

const formatUpgrade = "format-upgrade"

// upgradeFormat upgrades from each older format. A lost change has the time to show after each.
func upgradeFormat(ctx context.Context, i *injection) (func() error, error) {
	for format := outboxtest.NewestFormat; format >= 1; format-- {
		if err := i.upgradeFrom(ctx, format); err != nil {
			return nil, err
		}
		i.outlastBound()
		if !testbed.Sleep(ctx, i.hold) {
			break
		}
	}
	return nil, nil
}

// upgradeFrom replaces the outbox with an older one, waits until the nodes rely on it, and
// runs "postgres apply". The writers never pause. Without an outbox the nodes have no right to
// read, so only that phase excuses failed reads.
func (i *injection) upgradeFrom(ctx context.Context, format int) error {
	db, detached := i.Cluster.Database, context.WithoutCancel(ctx)
	end := i.Log.Begin(history.Fault{Type: formatUpgrade, Origin: true, Nested: true})
	err := db.Downgrade(detached, format, func() { testbed.Sleep(ctx, i.upTo(i.hold)) })
	end()
	if err != nil {
		return err
	}
	testbed.Sleep(ctx, max(i.hold, history.OriginRecovery))
	lacksProof := i.Config.NullTenants || (i.Config.Ends && format == 1)
	if !lacksProof {
		i.rest(ctx, 0)
	}

	// Steady changes make sure that some commit just before and after the migration.
	feeding, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for feeding.Err() == nil {
			i.feedRelays(feeding)
		}
	})
	err = db.Apply(detached, i.Config.Binary)
	stop()
	wg.Wait()
	return err
}

const (
	// BrokenReload hands the nodes a query that cannot serve. No decision may fail.
	BrokenReload = "broken-reload"
	// ReplacedView makes a stamped entry miss changes. It needs [testbed.Config.View].
	ReplacedView = "replaced-view"
)

// breakReload breaks the query of user-status, which each decision reads.
func breakReload(ctx context.Context, i *injection) (func() error, error) {
	mistakes := []string{
		"wrod as status",
		"word as status, visits", // no migration has granted it
		"word::int as status",    // it fails only with rows
	}
	return i.Cluster.BreakKinds(ctx, "word as status", mistakes[i.rand.IntN(len(mistakes))])
}

// replaceView removes costs in a way that no entry announces. Each pause outlasts the bound, so
// the nodes first read the new view, and then must not trust these values.
func replaceView(ctx context.Context, i *injection) (func() error, error) {
	const first = 90
	i.outlastBound()
	items := i.Cluster.Database.HideCosts(ctx, first, func() { testbed.Sleep(ctx, i.hold) })
	i.Cluster.Database.Write(ctx, origin.Transaction{Items: items})
	return nil, nil
}

func crashPostgres(ctx context.Context, i *injection) (func() error, error) {
	return nil, i.Cluster.Database.Crash(context.WithoutCancel(ctx), func() {
		testbed.Sleep(ctx, i.upTo(i.hold))
	})
}

// promote replaces the primary with a standby. One that lags loses commits that nodes have seen.
func promote(lags bool) inject {
	return func(ctx context.Context, i *injection) (func() error, error) {
		failOver, err := i.Cluster.Database.StartStandby(context.WithoutCancel(ctx), lags)
		if err != nil {
			return nil, err
		}
		i.Cluster.Database.Write(ctx, origin.Transaction{Items: i.someItems()})
		i.hold /= 2
		return func() error { return failOver(func() { testbed.Sleep(ctx, i.upTo(i.hold)) }) }, nil
	}
}
