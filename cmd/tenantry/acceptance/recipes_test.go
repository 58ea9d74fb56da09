package acceptance

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// recipe is a node with a recipe of the manual. Organization 1 has two members.
type recipe struct {
	*nodetest.Database

	t       *testing.T
	node    nodetest.Decider
	library *client.Client
}

// recipeFile returns the guide's last file with the kinds of a recipe, if sql names one.
func recipeFile(t *testing.T, sql string) string {
	guide := func(first string) string { return nodetest.ManualBlock(t, "postgres.md", first) }
	head, _, _ := strings.Cut(guide("# tenantry.yaml"), "    user-status:")
	top := regexp.MustCompile(`decisions: {.*}`).FindString(guide("$ psql app -q -f more.sql"))
	file := top + "\n" + head + guide("# more.yaml") + guide("# production.yaml")
	if sql == "" {
		return file
	}
	const body = `\n( {6}.*\n)+`
	kinds := nodetest.ManualBlock(t, "recipes.md", "-- "+sql, "```yaml")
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
func startRecipe(t *testing.T, sql string, setup ...string) recipe {
	guide := func(first string) string { return nodetest.ManualBlock(t, "postgres.md", first) }
	file := strings.Replace(recipeFile(t, sql), "2.5", "75", 1)
	d := nodetest.NewDatabase(t, guide("-- schema.sql")+guide("-- more.sql"), file)
	d.MustExec(nodetest.ManualBlock(t, "recipes.md", "-- "+sql) + strings.Join(setup, ";"))
	process := d.StartDerived(1)[0]
	library := nodetest.NewClient(t, client.Config{Nodes: []string{process.URL}})
	return recipe{d, t, nodetest.NewDecider(t, process), library}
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
