package acceptance

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// expect asks a question of the form "tenant user operation". It wants the code of the first
// reason, or "yes". Afterward the node has the inputs in memory, so it must learn of each change.
func (r recipe) expect(question, want string) {
	r.t.Helper()
	words := strings.Fields(question)
	nodetest.Until(r.t, "the answer comes from memory", func() bool {
		res, err := r.node.Authorize(r.t.Context(), &tenantryv1.AuthorizeRequest{
			Tenant: words[0], UserId: words[1], Operation: words[2], Current: true,
		})
		got, _, _ := strings.Cut(strings.Join(res.GetReasons(), ""), ":")
		if res.GetAllowed() {
			got = "yes"
		}
		if got != want {
			r.t.Fatalf("%s: got %v, %v, want %s", question, res, err, want)
		}
		return res.GetFreshness().GetSource() == tenantryv1.Freshness_MEMORY
	})
}

const secondOrg = `insert into orgs values (2);
	insert into subscriptions values (2, '{*}', 'infinity')`

func TestRecipeStaff(t *testing.T) {
	r := startRecipe(t, "staff.sql")
	r.expect("1 sam docs.read", "user_unknown")
	r.MustExec("insert into staff values ('sam', 'member'), ('bob', 'editor')")
	r.expect("1 sam docs.read", "yes")
	r.expect("1 sam docs.write", "operation_not_permitted")
	r.expect("1 bob docs.write", "yes")
	r.expect("2 sam docs.read", "user_unknown")
	r.MustExec(secondOrg)
	r.expect("2 sam docs.read", "yes")
	r.expect("2 ann docs.read", "user_unknown")

	r.MustExec("delete from staff where user_id = 'sam'")
	r.expect("1 sam docs.read", "user_unknown")
	r.expect("2 sam docs.read", "user_unknown")
	r.endAll("staff", "docs.read")
	r.expect("1 bob docs.write", "operation_not_permitted")
	r.expect("1 bob docs.read", "yes")
	r.expect("2 bob docs.read", "user_unknown")
}

func TestRecipeWithTwoSubscriptions(t *testing.T) {
	r := startRecipe(t, "staff.sql",
		"alter table subscriptions drop constraint subscriptions_pkey",
		"create index on subscriptions (org)")
	r.expect("1 ann reports.read", "not_in_plan")
	r.MustExec("insert into subscriptions values (1, '{reports.*}', 'infinity')")
	r.expect("1 ann reports.read", "yes")
	r.expect("1 ann docs.read", "yes")
	r.expect("1 ann billing.read", "not_in_plan")

	r.MustExec("delete from subscriptions where ends_at < 'infinity'")
	r.expect("1 ann docs.read", "not_in_plan")
	r.expect("1 ann reports.read", "yes")
}

func TestRecipeStaffAsFlag(t *testing.T) {
	r := startRecipe(t, "flag.sql", secondOrg)
	r.expect("2 sam docs.read", "user_unknown")
	if got := r.announced("insert into users values ('sam'), ('a'), ('b'), ('c'), ('d')"); got != "" {
		t.Errorf("sign-ups change %s", got)
	}
	got := r.announced("insert into users values ('e'); insert into members values (9, 1, 'e')")
	if got != "1/user-status" {
		t.Errorf("a new member changes %s", got)
	}

	r.MustExec("update users set is_staff = true where id in ('sam', 'bob')")
	r.expect("2 sam docs.write", "yes")
	r.expect("1 bob docs.write", "yes")
	r.MustExec("update users set status = 'banned' where id in ('sam', 'ann')")
	r.expect("2 sam docs.read", "user_inactive")
	r.expect("1 ann docs.read", "user_inactive")
	r.MustExec("update users set is_staff = false")
	r.expect("2 sam docs.read", "user_unknown")
	r.expect("1 bob docs.write", "operation_not_permitted")
}

func TestRecipeProjects(t *testing.T) {
	r := startRecipe(t, "projects.sql", secondOrg, "insert into projects values (1, 2), (2, 1)")
	r.expect("project-2 ann docs.delete", "yes")
	r.expect("project-1 ann docs.read", "user_unknown")
	r.expect("2 ann docs.read", "user_unknown")

	r.MustExec("insert into project_roles values (2, 'ann', 'member'), (2, 'bob', 'owner')")
	r.expect("project-2 ann docs.delete", "operation_not_permitted")
	r.expect("project-2 bob docs.delete", "yes")
	r.expect("1 ann docs.delete", "yes")
	r.expect("1 bob docs.delete", "operation_not_permitted")

	r.MustExec("delete from members where user_id = 'bob'")
	r.expect("project-2 bob docs.read", "user_unknown")
	r.MustExec("update subscriptions set features = '{members.*}' where org = 1")
	r.expect("project-2 ann docs.read", "not_in_plan")
	r.MustExec("update projects set org = 2")
	r.expect("project-2 ann docs.read", "user_unknown")
}

func TestRecipeInheritedRoles(t *testing.T) {
	r := startRecipe(t, "roles.sql")
	r.MustExec(secondOrg + "; insert into roles values (2, 'member', null, '{*}')")
	r.expect("1 ann docs.read", "yes")
	r.expect("1 bob docs.write", "operation_not_permitted")
	r.MustExec("update roles set permissions = '{docs.list}' where org = 1 and name = 'member'")
	r.expect("1 ann docs.read", "operation_not_permitted")
	r.expect("1 ann docs.list", "yes")

	r.MustExec("update roles set parent = 'owner' where org = 1 and name = 'member'") // a cycle
	r.expect("1 bob docs.write", "yes")
	r.MustExec("update roles set parent = null where name = 'editor'")
	r.expect("1 ann docs.list", "operation_not_permitted")
}
