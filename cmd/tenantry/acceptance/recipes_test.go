package acceptance

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// recipe is a node with a recipe of the manual. Organization 1 has two members.
type recipe struct {
	*nodetest.Database

	t       *testing.T
	process *nodetest.Process
	node    nodetest.Decider
	library *client.Client
}

// recipeText returns the SQL and the kinds of a recipe, by the file name above its first block.
func recipeText(t *testing.T, name string) (sql, kinds string) {
	if strings.HasSuffix(name, ".yaml") {
		return "", nodetest.ManualBlock(t, "recipes.md", "# "+name)
	}
	sql = nodetest.ManualBlock(t, "recipes.md", "-- "+name)
	return sql, nodetest.ManualBlock(t, "recipes.md", "-- "+name, "```yaml")
}

// recipeFile returns the guide's last file with the kinds of a recipe, if name is not empty.
func recipeFile(t *testing.T, name string) string {
	guide := func(first string) string { return nodetest.ManualBlock(t, "postgres.md", first) }
	head, _, _ := strings.Cut(guide("# tenantry.yaml"), "    user-status:")
	top := regexp.MustCompile(`decisions: {.*}`).FindString(guide("$ psql app -q -f more.sql"))
	file := top + "\n" + head + guide("# more.yaml") + guide("# production.yaml")
	if name == "" {
		return file
	}
	const body = `\n( {6}.*\n)+`
	_, kinds := recipeText(t, name)
	for _, kind := range regexp.MustCompile(`( {4}\S+:)`+body).FindAllStringSubmatch(kinds, -1) {
		if old := regexp.MustCompile(kind[1] + body).FindString(file); old != "" {
			file = strings.Replace(file, old, kind[0], 1)
		} else {
			file = strings.Replace(file, "    plan:\n", kind[0]+"    plan:\n", 1)
		}
	}
	if strings.Contains(kinds, directory) {
		file = nodetest.ManualBlock(t, "recipes.md", "# directory.yaml") + file
	}
	return file
}

// startRecipe adds a recipe's SQL and its kinds to the guide. The setup runs before the migration.
func startRecipe(t *testing.T, name string, setup ...string) recipe {
	return startEditedRecipe(t, strings.NewReplacer(), name, setup...)
}

// startEditedRecipe also applies a reader's edits to all SQL, and to the file.
func startEditedRecipe(t *testing.T, edits *strings.Replacer, name string, setup ...string) recipe {
	guide := func(first string) string { return nodetest.ManualBlock(t, "postgres.md", first) }
	file := strings.Replace(recipeFile(t, name), "2.5", "75", 1)
	schema := guide("-- schema.sql") + guide("-- more.sql")
	d := nodetest.NewDatabase(t, edits.Replace(schema), edits.Replace(file))
	sql, _ := recipeText(t, name)
	d.MustExec(edits.Replace(sql + strings.Join(setup, ";")))
	process := d.StartDerived(1)[0]
	library := nodetest.NewClient(t, client.Config{Nodes: []string{process.URL}})
	return recipe{d, t, process, nodetest.NewDecider(t, process), library}
}

func (r recipe) ask(operation string) *tenantryv1.AuthorizeResponse {
	r.t.Helper()
	res, err := r.node.Authorize(r.t.Context(), &tenantryv1.AuthorizeRequest{
		Tenant: "1", UserId: "ann", Operation: operation, Current: true,
	})
	if err != nil {
		r.t.Error(err)
	}
	return res
}

// endAll lets the rows of a table end without a write. Until then, it keeps an operation's inputs
// in the node's memory.
func (r recipe) endAll(table, operation string) {
	r.MustExec("update " + table + " set ends_at = now() + interval '1 second'")
	nodetest.Until(r.t, "the rows have ended", func() (hasEnded bool) {
		r.ask(operation)
		row := r.QueryRow(r.t.Context(), "select max(ends_at) < now() from "+table)
		return row.Scan(&hasEnded) == nil && hasEnded
	})
}

func TestRecipeHolds(t *testing.T) {
	const operation = "docs.write"
	r := startRecipe(t, "holds.sql")
	expect := func(isAllowed bool, credits string) {
		t.Helper()
		got := r.ask(operation)
		if got.GetAllowed() != isAllowed || got.GetAvailableCredits() != credits {
			t.Errorf("got %v, want %t with %s credits", got, isAllowed, credits)
		}
	}
	r.MustExec("update orgs set credits = 500")

	holds := make([]int64, 20)
	var checked, reserved sync.WaitGroup
	checked.Add(len(holds))
	for i := range holds {
		reserved.Go(func() {
			conn, err := pgx.Connect(t.Context(), r.Server.URL("postgres", "postgres"))
			expect(true, "500")
			checked.Done()
			checked.Wait()
			if err == nil {
				defer conn.Close(t.Context())
				// The sleep delays the commit, so that the transactions overlap.
				const reserve = "select coalesce(reserve(1, 75, '5 minutes'), 0), pg_sleep(0.02)"
				err = conn.QueryRow(t.Context(), reserve).Scan(&holds[i], nil)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	reserved.Wait()
	holds = slices.DeleteFunc(holds, func(id int64) bool { return id == 0 })
	if len(holds) != 6 {
		t.Fatalf("%d requests passed, want 6", len(holds))
	}
	expect(false, "50")
	r.MustExec("select settle($1), settle($1)", holds[0])
	expect(false, "50")

	r.endAll("holds", operation)
	expect(true, "425")
	r.MustExec("select settle($1)", holds[1])
	r.MustExec("select reserve(1, 425, '5 minutes')")
	expect(false, "0")
}

func TestRecipeSeats(t *testing.T) {
	const operation = "members.invite"
	r := startRecipe(t, "seats.sql")
	for _, step := range []struct{ sql, reason string }{
		{"select", ""},
		{"insert into invitations values (1, 'ann', now() + interval '7 days')", "not_in_plan"},
		{"update orgs set seats = 4", ""},
		{"insert into members values (3, 1, 'eve', 'member')", "not_in_plan"},
		{"delete from members where id = 3", ""},
		{"update orgs set seats = 3", "not_in_plan"},
	} {
		r.MustExec(step.sql)
		got := r.ask(operation)
		reason, _, _ := strings.Cut(strings.Join(got.GetReasons(), ""), ":")
		if reason != step.reason {
			t.Errorf("after %s: got %v, want the reason %q", step.sql, got, step.reason)
		}
	}
	if got := r.ask("docs.read"); !got.GetAllowed() {
		t.Errorf("another operation: %v", got)
	}
	r.endAll("invitations", operation)
	if got := r.ask(operation); !got.GetAllowed() {
		t.Errorf("after the end of the invitation: %v", got)
	}
}

func TestRecipeFreeTier(t *testing.T) {
	r := startRecipe(t, "free.yaml")
	expectPlan := func(paidOperation string) {
		t.Helper()
		r.expect("1 ann billing.view", "yes")
		r.expect("1 ann docs.read", "yes")
		r.expect("1 bob billing.view", "operation_not_permitted")
		r.expect("1 ann docs.delete", paidOperation)
	}
	expectPlan("yes")
	r.endAll("subscriptions", "docs.delete")
	expectPlan("not_in_plan")
	r.MustExec("update subscriptions set ends_at = 'infinity'")
	expectPlan("yes")
	r.MustExec("update subscriptions set features = null")
	expectPlan("not_in_plan")
	r.MustExec("delete from subscriptions; update orgs set credits = -5")
	expectPlan("not_in_plan")

	// A new organization has never had a subscription.
	r.expect("2 ann billing.view", "user_unknown")
	r.MustExec("insert into orgs values (2); insert into members values (9, 2, 'ann', 'owner')")
	r.expect("2 ann billing.view", "yes")
	r.expect("2 ann docs.delete", "not_in_plan")
}

// movableClock puts the clocks of a database ahead by the seconds in the sequence ahead.
const movableClock = `create sequence ahead;
	grant select on ahead to public;
	do $$ declare clock text; begin
		foreach clock in array array['now', 'statement_timestamp', 'clock_timestamp'] loop
			execute format('alter function pg_catalog.%1$s rename to real_%1$s;
				create function pg_catalog.%1$s() returns timestamptz language sql stable return
				real_%1$s() + make_interval(secs => pg_sequence_last_value(''public.ahead''))', clock);
		end loop;
	end $$`

func TestRecipeMonthlyQuota(t *testing.T) {
	setClock := func(to string) string {
		return "select setval('ahead', extract(epoch from '" + to + "' - real_now())::bigint)"
	}
	r := startRecipe(t, "quota.sql", movableClock, setClock("2100-01-31 23:00"),
		"update subscriptions set ends_at = 'infinity'")
	r.expect("1 ann docs.write", "yes")
	var passed atomic.Int32
	var requests sync.WaitGroup
	for range 20 {
		requests.Go(func() {
			var ok bool
			err := r.QueryRow(t.Context(), "select consume(1, 75) is true, pg_sleep(0.02)").Scan(&ok, nil)
			if err != nil {
				t.Error(err)
			}
			if ok {
				passed.Add(1)
			}
		})
	}
	requests.Wait()
	if got := passed.Load(); got != 1000/75 {
		t.Errorf("%d requests passed, want %d", got, 1000/75)
	}
	r.expect("1 ann docs.write", "credits_insufficient")

	r.MustExec(setClock("2100-02-01 00:00:01"))
	r.expect("1 ann docs.write", "yes")
	r.MustExec("select consume(1, 925)")
	r.expect("1 ann docs.write", "yes")
	r.MustExec("update orgs set quota = 999")
	r.expect("1 ann docs.write", "credits_insufficient")
}
