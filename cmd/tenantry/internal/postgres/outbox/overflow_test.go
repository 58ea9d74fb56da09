package outbox

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
)

// newBoundedRig returns a rig with a bound of 20,000 rows, which sheds rows of any age.
func newBoundedRig(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	r.exec(strings.NewReplacer("2000000", "20000", "(8192,0)", "(82,0)", "% 4096", "% 64",
		"sample(256)", "sample(8)", "'2 s'", "'0 s'").Replace(r.migration()))
	return r
}

func TestOutboxWithoutRelayIsBounded(t *testing.T) {
	// Not parallel: the rounds must take all rows within the TTL of a proof.
	r := newBoundedRig(t)
	n := r.node()
	r.exec("update members set status = 'x'")
	before, err := n.db.status(t.Context(), nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	// More rows than a round takes must stay ahead of the first row that replaces others.
	r.exec("insert into members select i, 'a' from generate_series(10, 30000) i")
	if r.exec("select count(*) between 19000 and 22000 from tenantry_outbox.outbox") != "t" {
		t.Errorf("the outbox has %s rows", r.exec("select count(*) from tenantry_outbox.outbox"))
	}
	// The rows of the first update may be gone, so a proof for them must cover everything.
	if _, err := n.drain(t.Context(), &before); err != nil {
		t.Fatal(err)
	}
	n.shared.apply(n)
	if heard := n.take(); !slices.Contains(heard, "*/*") {
		t.Errorf("the rounds change %q", heard)
	}
}

// serializable returns a session of the application at that level.
func (r *rig) serializable() session {
	r.Helper()
	s := r.connect("app")
	s.exec("set default_transaction_isolation = serializable")
	return s
}

// awaitFull waits until the statistics say whether the outbox is full. Sessions report late.
func (r *rig) awaitFull(want bool) {
	r.Helper()
	r.exec(fmt.Sprintf(`set statement_timeout = '30s'; do $$ begin
		while tenantry_outbox.is_full() <> %t loop
			perform pg_sleep(0.02), pg_stat_clear_snapshot();
		end loop; end $$`, want))
}

// fill fills the outbox in one serializable transaction.
func (r *rig) fill() {
	r.Helper()
	r.exec(`set transaction isolation level serializable;
		insert into members select i, 'a' from generate_series(10, 30000) i`)
	r.awaitFull(true)
}

func TestSerializableWritersStopAtTheBound(t *testing.T) {
	t.Parallel()
	r := newBoundedRig(t)
	r.exec("create sequence own")
	r.fill()
	const count = "select count(*) from tenantry_outbox.outbox"
	before := r.exec(count)
	if r.exec("select "+before+" between 20000 and 22000") != "t" {
		t.Errorf("one large transaction leaves %s rows", before)
	}

	// These transactions read nothing, so only the triggers could make them conflict.
	var writers errgroup.Group
	for w := range 4 {
		app := r.serializable()
		writers.Go(func() error {
			for i := range 200 {
				const write = "select nextval('own'); insert into prices values ('%d/%d'); " +
					"select lastval() = currval('own')"
				isSame, err := app.try(fmt.Sprintf(write, w, i))
				if isSame != "t" {
					return fmt.Errorf("a write changes lastval(), or fails: %w", err)
				}
			}
			return nil
		})
	}
	if err := writers.Wait(); err != nil {
		t.Error(err)
	}
	if after := r.exec(count); after != before {
		t.Errorf("small transactions take the outbox from %s to %s rows", before, after)
	}
}

// TestSkipsChangeEverything has a writer that skips its row, and commits after the outbox is empty.
func TestSkipsChangeEverything(t *testing.T) {
	// Not parallel: the rounds must take all rows within the TTL of a proof.
	r := newBoundedRig(t)
	n, late, app := r.node(), r.serializable(), r.serializable()
	r.fill()
	late.exec("begin; update members set status = 'x' where id = 1")
	app.exec("insert into prices values ('skipped')")
	if err := n.try(); err != nil || !slices.Contains(n.take(), "*/*") {
		t.Fatalf("after a skip: %v, or no change of everything", err)
	}
	n.expect()
	late.exec("commit")
	n.expect("*/*")
	n.expect()

	n.db.pool.Reset() // a session that ends reports its statistics
	r.awaitFull(false)
	app.exec("insert into prices values ('named')")
	n.expect("*/price/named")
}

// TestSkipWithWrongStatistics has an empty outbox that counts as full.
func TestSkipWithWrongStatistics(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.exec(strings.Replace(r.migration(), "2000000", "0", 1) + "select tenantry_outbox.mark_skip()")
	n, app := r.node(), r.serializable()
	for id := range 3 {
		app.exec(fmt.Sprintf("insert into prices values (%d)", id))
		r.expectEmptyOutbox()
		n.expect("*/*")
		n.expect()
	}
}
