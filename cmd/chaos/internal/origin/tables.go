package origin

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

var (
	//go:embed tables.sql
	schema string
	//go:embed tables.yaml
	tableKinds string
)

// RowsTopic is the topic on which nodes relay the changed rows of a tenant.
const RowsTopic = "~rows"

// Schema returns the SQL for the tables, their owner app, and the nodes' role tenantry.
func Schema(password string) string { return strings.ReplaceAll(schema, "PASSWORD", password) }

// WithNullTenants changes a [TableKindsFile], so that the tenant of every eighth role is NULL in
// its entry of tables. Only null_tenant then announces the changes of these roles.
func WithNullTenants(file string) string {
	return strings.Replace(file, "roles: {tenant: changed.org",
		"roles: {null_tenant: all, tenant: case when changed.id % 8 <> 1 then changed.org end", 1)
}

// TableKindsFile is like [KindsFile] for nodes that read the tables. Balances must be live.
// Without ends, the kinds ignore the times of rows, as format 1 requires.
func TableKindsFile(kinds []history.Kind, ends bool) string {
	file := withTimes(tableKinds, kinds)
	if ends {
		return file
	}
	file = strings.ReplaceAll(file, "        where ends_at is null or ends_at > now()\n", "")
	return strings.ReplaceAll(file, ", times: [ends_at]", "")
}

// TableNames returns the main table of each family.
func TableNames() []string { return []string{"costs", "roles", "members", "configs", "balances"} }

// Tables keeps the items of an [Origin] in PostgreSQL, as an application that knows nothing of the
// nodes. It is safe for concurrent use.
type Tables struct {
	o    *Origin
	pool *pgxpool.Pool
	// writing is held for reading by each transaction. A fault of the server takes it for writing, so
	// no transaction has a reason to fail, and none has an unknown outcome.
	writing sync.RWMutex

	mu       sync.Mutex
	busy     map[int]bool // items that a transaction changes
	failures []string
}

const (
	// lockTimeout fails a blocked write. Writers wait only for a migration, and TRUNCATE for reads.
	lockTimeout = "2s"
	// writeTimeout allows for a starved machine.
	writeTimeout = time.Minute
)

// NewTables fills the tables of [Schema] with the items. Close the result, even after an error.
func (o *Origin) NewTables(ctx context.Context, url string) (*Tables, error) {
	pool, err := pgxpool.New(ctx, url+"&pool_max_conns=12&lock_timeout="+lockTimeout)
	if err != nil {
		return nil, err
	}
	t := &Tables{o: o, pool: pool, busy: make(map[int]bool)}
	commits := make(map[int]history.Commit)
	for index, item := range o.log.Items {
		commits[index] = item.Current()
	}
	batch := t.statements(commits, time.Time{})
	batch.Queue("analyze costs, roles, configs, balances, members, grants")
	return t, pool.SendBatch(ctx, batch).Close()
}

// Close closes the connections.
func (t *Tables) Close() { t.pool.Close() }

// Failures describes the transactions that failed or were blocked.
func (t *Tables) Failures() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.failures)
}

// Transaction changes some items.
type Transaction struct {
	// Items are the indexes of the items. Those that another transaction changes are left out.
	Items []int
	// Deletes deletes them.
	Deletes bool
	// Drafts has the next states of some items, without versions. The others get any.
	Drafts map[int]history.Commit
	// EndsIn keeps the deleted rows, and lets them end after this time. Write waits for it.
	EndsIn time.Duration
	// Before and After are statements around the changes.
	Before, After string
	// Hold is the time between the changes and the end of the transaction.
	Hold time.Duration
	// Await is called after that time, and delays the end further. It may be nil, and must not write.
	Await func()
	// Rollback ends it without a commit.
	Rollback bool
}

// Write performs a transaction, and records its commits or its failure.
func (t *Tables) Write(ctx context.Context, w Transaction) {
	t.writing.RLock()
	defer t.writing.RUnlock()
	w.Items = t.claim(w.Items)
	defer t.release(w.Items)
	t.perform(ctx, w, t.statements)
}

// WriteInOrder commits drafts in one transaction. It changes their rows in order, with some
// [Ballast] after the first.
func (t *Tables) WriteInOrder(ctx context.Context, drafts []history.Change, ballast int) {
	w := Transaction{Drafts: make(map[int]history.Commit)}
	for _, c := range drafts {
		w.Items = append(w.Items, c.Item)
		w.Drafts[c.Item] = c.Commit
	}
	t.writing.RLock()
	defer t.writing.RUnlock()
	w.Items = t.claim(w.Items)
	defer t.release(w.Items)
	t.perform(ctx, w, func(commits map[int]history.Commit, end time.Time) *pgx.Batch {
		batch := new(pgx.Batch)
		for i, item := range w.Items {
			one := t.statements(map[int]history.Commit{item: commits[item]}, end)
			batch.QueuedQueries = append(batch.QueuedQueries, one.QueuedQueries...)
			if i == 0 && ballast > 0 {
				for statement := range strings.SplitSeq(Ballast(ballast), ";") {
					batch.Queue(statement)
				}
			}
		}
		return batch
	})
}

// Visit updates only a column of an item's row that no kind depends on.
func (t *Tables) Visit(ctx context.Context, item int) {
	i := &t.o.items[item]
	t.Write(ctx, Transaction{Before: fmt.Sprintf(`update %s set visits = visits + 1
		where (org, name) = (select org, name from %[1]s where org = '%s' and name = '%s'
			for no key update skip locked)`, t.tableOf(item), i.tenant, i.key)})
}

// WriteAlone is like Write while no other transaction runs, so that Before may lock tables.
func (t *Tables) WriteAlone(ctx context.Context, w Transaction) {
	t.writing.Lock()
	defer t.writing.Unlock()
	t.perform(ctx, w, t.statements)
}

// Ballast returns statements that make an even number of changes to a watched table, and change no
// item. They insert rows of a tenant that nobody reads, and delete them. No two transactions have a
// row in common, so none waits for another.
func Ballast(changes int) string {
	return fmt.Sprintf(`insert into costs (org, name)
		select 'ballast', concat(pg_current_xact_id(), '-', i) from generate_series(1, %d) as i;
		delete from costs where org = 'ballast'`, changes/2)
}

// ManyKeys is like [Ballast] for a tenant that clients read. It changes so many keys of each kind
// that nodes doubt the kind.
func ManyKeys(tenant string) string {
	var b strings.Builder
	for _, table := range TableNames() {
		fmt.Fprintf(&b, `insert into %[1]s (id, org, name)
			select -i, '%[2]s', i from generate_series(1, 110) as i;
			delete from %[1]s where org = '%[2]s' and id < 0;`, table, tenant)
	}
	return b.String()
}

// HoldSnapshot takes a snapshot and keeps it until release is called, as a backup does.
func (t *Tables) HoldSnapshot(ctx context.Context) (release func(), err error) {
	t.writing.RLock()
	defer t.writing.RUnlock()
	tx, err := t.pool.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	if err != nil {
		return nil, err
	}
	release = func() { _ = tx.Rollback(ctx) } // a fault of the server may have ended it
	if _, err := tx.Exec(ctx, "select count(*) from costs"); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// Uninterrupted calls do while writers continue, and no fault stops the server. do must not write.
func (t *Tables) Uninterrupted(do func() error) error {
	t.writing.RLock()
	defer t.writing.RUnlock()
	return do()
}

// Truncate empties one of [TableNames], and returns its items.
func (t *Tables) Truncate(ctx context.Context, table string) (items []int) {
	for index := range t.o.items {
		if t.tableOf(index) == table {
			items = append(items, index)
		}
	}
	t.writing.Lock()
	defer t.writing.Unlock()
	w := Transaction{Items: items, Deletes: true, Before: "truncate " + table + " cascade"}
	t.perform(ctx, w, func(map[int]history.Commit, time.Time) *pgx.Batch { return new(pgx.Batch) })
	return items
}

// claim marks the free ones of some items as busy, and returns them.
func (t *Tables) claim(items []int) (free []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, item := range items {
		if !t.busy[item] {
			t.busy[item] = true
			free = append(free, item)
		}
	}
	return free
}

func (t *Tables) release(items []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, item := range items {
		delete(t.busy, item)
	}
}

// perform performs a transaction whose items no other one changes. The end of ctx does not end it.
func (t *Tables) perform(ctx context.Context, w Transaction,
	statements func(map[int]history.Commit, time.Time) *pgx.Batch) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	timeout := time.AfterFunc(writeTimeout+w.Hold, cancel)
	defer timeout.Stop()
	log, commits := t.o.log, make(map[int]history.Commit)
	for _, item := range w.Items {
		version := log.Items[item].Current().Version
		if version != 0 {
			version++
		}
		c, ok := w.Drafts[item]
		if !ok {
			c = log.Draft(item, 0, w.Deletes)
		}
		c.Version = version
		commits[item] = c
	}
	var end time.Time
	if w.EndsIn > 0 {
		end = time.Now().Add(w.EndsIn).UTC()
	}
	begin, committed := log.Now(), func() {}
	err := pgx.BeginFunc(ctx, t.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, w.Before); err != nil {
			return err
		}
		if err := tx.SendBatch(ctx, statements(commits, end)).Close(); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, w.After); err != nil {
			return err
		}
		select {
		case <-time.After(w.Hold):
		case <-ctx.Done():
			return ctx.Err()
		}
		if w.Await != nil {
			timeout.Stop()
			w.Await()
			timeout.Reset(writeTimeout)
		}
		if w.Rollback {
			return errRollback
		}
		committed = log.Committing(commits)
		return nil
	})
	if err == nil {
		// The server has the clock of this machine.
		time.Sleep(time.Until(end)) //nolint:forbidigo // an earlier end would falsify the history
		committed()
	} else if !errors.Is(err, errRollback) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.failures = append(t.failures, fmt.Sprintf("from %.3f s to %.3f s: %v", begin.Seconds(),
			log.Now().Seconds(), err))
	}
}

var errRollback = errors.New("rollback")

func (t *Tables) tableOf(item int) string {
	isOwn := func(f family) bool { return f.topic == t.o.items[item].family.topic }
	return TableNames()[slices.IndexFunc(t.o.families, isOwn)]
}

// row is a new state of an item, in the statements of a transaction.
type row struct {
	ID      int    `json:"id"`
	Org     string `json:"org"`
	Name    string `json:"name"`
	N       uint32 `json:"n"`
	Version uint64 `json:"version,omitempty"`
	Word    string `json:"word"`
	HasRole bool   `json:"has_role"`
	Absent  bool   `json:"absent"`
}

// statements returns the statements that give items their states. With an end, absent items keep
// their rows.
func (t *Tables) statements(commits map[int]history.Commit, end time.Time) *pgx.Batch {
	const (
		with = `with c as (select id, org, name, n, version, word, has_role, absent
			from json_to_recordset($1) as c(id int, org text, name text, n bigint, version bigint,
			word text, has_role bool, absent bool)) `
		remove = `delete from TABLE t using c where absent and (t.org, t.name) = (c.org, c.name)`
		expire = `update TABLE t set ends_at = $2 from c
			where ends_at is null and (t.org, t.name) = (c.org, c.name)`
		upsert = `insert into TABLE select id, org, name, n, version, word from c where not absent
			on conflict (org, name) do update
			set n = excluded.n, version = excluded.version, word = excluded.word, ends_at = null`
		member = `insert into members select id, org, name, word from c where not absent
			on conflict (id) do update set word = excluded.word, ends_at = null
			where members.word <> excluded.word or members.ends_at is not null`
		// Half of the commits update the grant with the number, and the others replace it.
		revoke = `delete from grants g using c where member = id and (g.n is null or c.n % 2 = 0)`
		modify = `update grants set role = concat('r', c.n), n = c.n, version = c.version
			from c where member = id`
		grant = `insert into grants select id, concat('r', n), n, version from c where not absent
			union all select id, name, null, null from c where has_role and not absent
			on conflict do nothing`
	)
	byTable := make(map[string][]row)
	for index, c := range commits {
		i, table, word := &t.o.items[index], t.tableOf(index), "PERMISSION"
		if table == "members" {
			word = "STATUS"
		}
		byTable[table] = append(byTable[table], row{
			index, i.tenant, i.key, c.Number, c.Version, meaning(word, i, c), c.HasRole(), c.Absent,
		})
	}
	batch := new(pgx.Batch)
	for _, table := range TableNames() {
		if len(byTable[table]) == 0 {
			continue
		}
		statements := []string{remove, upsert}
		if table == "members" {
			statements = []string{remove, member, revoke, modify, grant}
		}
		rows, _ := json.Marshal(byTable[table]) //nolint:errchkjson // plain values
		args := []any{string(rows)}
		if !end.IsZero() {
			statements, args = []string{expire}, append(args, end)
		}
		for _, s := range statements {
			batch.Queue(with+strings.ReplaceAll(s, "TABLE", table), args...)
		}
	}
	return batch
}

// Interrupt keeps the writers away while replace stops the server and starts one at its address.
// The items whose commits the new server lacks go back to an earlier state in the history.
func (t *Tables) Interrupt(ctx context.Context, replace func() error) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	log := t.o.log
	begin := log.Now()
	if err := replace(); err != nil {
		return err
	}
	t.pool.Reset()
	if _, err := t.pool.Exec(ctx, restoreView); err != nil { // a standby may be from that time
		return err
	}
	rows, _ := t.pool.Query(ctx, `select id, n
		from (table costs union all table roles union all table configs union all table balances) as t
		where ends_at is null
		union all select id, n from members join grants on member = id
		where ends_at is null and n is not null`)
	numbers := make([]uint32, len(log.Items)) // 0: absent
	var item int
	var number uint32
	_, err := pgx.ForEachRow(rows, []any{&item, &number}, func() error {
		numbers[item] = number
		return nil
	})
	if err == nil {
		log.Restored(begin, numbers)
	}
	return err
}
