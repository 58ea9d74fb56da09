package acceptance

import "testing"

func TestRecipeGlobalRoles(t *testing.T) {
	r := startRecipe(t, "global.sql")
	r.expect("1 bob docs.read", "yes")
	r.expect("1 bob docs.write", "operation_not_permitted")

	// A new organization has the global roles, but only for its own members.
	r.expect("2 eve docs.read", "user_unknown")
	r.MustExec(secondOrg + "; insert into members values (9, 2, 'eve', 'member')")
	r.expect("2 eve docs.read", "yes")
	r.expect("2 ann docs.read", "user_unknown")
	r.MustExec("update roles set permissions = '{docs.list}' where name = 'member'")
	r.expect("1 bob docs.read", "operation_not_permitted")
	r.expect("2 eve docs.read", "operation_not_permitted")

	// An organization's own role replaces the global one, and nobody else's.
	const custom = "insert into roles (org, name, permissions) values "
	if got := r.announced(custom + "(1, 'member', '{docs.write}')"); got != "1/role" {
		t.Errorf("a custom role changes %s", got)
	}
	r.expect("1 bob docs.write", "yes")
	r.expect("1 bob docs.list", "operation_not_permitted")
	r.expect("2 eve docs.write", "operation_not_permitted")
	r.expect("2 eve docs.list", "yes")
	r.MustExec("delete from roles where org = 1")
	r.expect("1 bob docs.write", "operation_not_permitted")
	r.expect("1 bob docs.list", "yes")

	// A custom role counts only in its organization, until it becomes global.
	r.MustExec(custom + "(1, 'auditor', '{docs.audit}')")
	r.MustExec("update members set role = 'auditor' where role = 'member'")
	r.expect("1 bob docs.audit", "yes")
	r.expect("2 eve docs.audit", "operation_not_permitted")
	r.MustExec("update roles set org = null where name = 'auditor'")
	r.expect("2 eve docs.audit", "yes")
	r.MustExec("update roles set org = 2 where name = 'auditor'")
	r.expect("1 bob docs.audit", "operation_not_permitted")
	r.expect("2 eve docs.audit", "yes")
}

func TestRecipeDirectPermissions(t *testing.T) {
	r := startRecipe(t, "direct.sql", secondOrg,
		"insert into members values (3, 1, 'eve', 'editor'), (4, 2, 'bob', 'member')")
	r.expect("1 ann docs.delete", "yes")
	r.expect("1 eve docs.write", "yes")
	r.expect("1 eve docs.delete", "operation_not_permitted")
	r.expect("1 bob docs.delete", "operation_not_permitted")

	got := r.announced("insert into member_permissions values (2, 'docs.delete'), (2, 'reports.*')")
	if got != "1/role 1/user-status" {
		t.Errorf("new permissions change %s", got)
	}
	r.expect("1 bob docs.delete", "yes")
	r.expect("1 bob docs.read", "yes")
	r.expect("1 bob docs.write", "operation_not_permitted")
	r.expect("1 bob reports.read", "not_in_plan")
	r.expect("2 bob docs.delete", "operation_not_permitted")
	r.expect("1 eve docs.delete", "operation_not_permitted")

	// The permission moves to Eve, whose role has it as an exception.
	r.MustExec("update member_permissions set member = 3 where permission = 'docs.delete'")
	r.expect("1 bob docs.delete", "operation_not_permitted")
	r.expect("1 eve docs.delete", "yes")
	r.MustExec("delete from member_permissions where member = 3")
	r.expect("1 eve docs.delete", "operation_not_permitted")

	// A member who returns does not get the old permissions back.
	r.MustExec("delete from members where id = 2")
	r.expect("1 bob docs.read", "user_unknown")
	r.MustExec("insert into members values (2, 1, 'bob', 'member')")
	r.expect("1 bob reports.read", "operation_not_permitted")
}
