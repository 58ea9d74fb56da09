package acceptance

import (
	"strings"
	"testing"
)

// withUserIDs returns the edits for user IDs of another type than text. It changes each column with
// a user's ID, as the recipes tell their readers to.
func withUserIDs(sqlType, ann, bob string) *strings.Replacer {
	return strings.NewReplacer("user_id text", "user_id "+sqlType,
		"users (id text", "users (id "+sqlType, "ann", ann, "bob", bob)
}

// withIntegers gives Ann an ID that no float holds, and Bob the ID of Ann's row in members.
func withIntegers() *strings.Replacer { return withUserIDs("bigint", "9007199254740993", "1") }

// Each recipe with a user's ID in its queries sees a change. The others never touch that column.
func TestRecipesWithIntegerUserIDs(t *testing.T) {
	const denied = "operation_not_permitted"
	for _, c := range []struct{ name, setup, question, change string }{
		{"staff.sql", "", "1 bob docs.write", "insert into staff values (bob, 'editor')"},
		{"flag.sql", "", "1 bob docs.write", "update users set is_staff = true where id = bob"},
		{
			"projects.sql", "insert into projects values (7, 1)", "project-7 bob docs.delete",
			"insert into project_roles values (7, bob, 'owner')",
		},
		{"data.sql", "", "1 bob docs.write", "update members set role = 'editor' where user_id = bob"},
		{
			"direct.sql", "insert into member_permissions values (1, 'docs.write')", "1 bob docs.write",
			"insert into member_permissions values (2, 'docs.write')",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			edits := withIntegers()
			r := startEditedRecipe(t, edits, c.name, c.setup)
			r.expect(edits.Replace(c.question), denied)
			r.MustExec(edits.Replace(c.change))
			r.expect(edits.Replace(c.question), "yes")
		})
	}
	t.Run("memberships.sql", func(t *testing.T) {
		edits := withIntegers()
		r := startEditedRecipe(t, edits, "memberships.sql", secondOrg)
		item := edits.Replace(directory + " memberships ann")
		r.expectValue(item, `{"orgs":[1]}`)
		r.MustExec(edits.Replace("insert into members values (9, 2, ann, 'member')"))
		r.expectValue(item, `{"orgs":[1,2]}`)
	})
}

func TestRecipeAPIKeysStayApartFromUsers(t *testing.T) {
	const uuid = "00000000-0000-4000-8000-00000000000"
	for name, edits := range map[string]*strings.Replacer{
		"text":   withUserIDs("text", "ann", "bob"),
		"bigint": withIntegers(),
		"uuid":   withUserIDs("uuid", uuid+"a", uuid+"b"),
	} {
		t.Run(name, func(t *testing.T) {
			r := startEditedRecipe(t, edits, "keys.sql",
				"insert into api_keys values ('key-bob', 1, 'owner', repeat('a', 64))")
			expect := func(question, want string) {
				t.Helper()
				r.expect(edits.Replace(question), want)
			}
			r.expectValue(directory+" api-key "+strings.Repeat("a", 64), edits.Replace(`"key-bob"`))
			expect("1 key-bob docs.delete", "yes")
			expect("1 bob docs.delete", "operation_not_permitted")
			expect("1 ann docs.delete", "yes")
			expect("1 key-ann docs.delete", "user_unknown")

			for _, collision := range []string{
				"update api_keys set id = 'bob'",
				"update members set user_id = 'key-bob' where id = 2",
				"update members set user_id = 'KEY-bob' where id = 2", // nodes may ignore the case
			} {
				if _, err := r.Exec(t.Context(), edits.Replace(collision)); err == nil {
					t.Fatalf("the database accepts %s", collision)
				}
			}

			r.MustExec("delete from members where id = 2")
			expect("1 bob docs.read", "user_unknown")
			expect("1 key-bob docs.read", "yes")
			r.MustExec("update api_keys set revoked_at = now()")
			expect("1 key-bob docs.read", "user_inactive")
		})
	}
}

// Key 2 and user 2 are in the same organization.
func TestRecipeAPIKeysWithIntegerIDs(t *testing.T) {
	edits := strings.NewReplacer("user_id text", "user_id bigint", "'ann'", "1", "'bob'", "2",
		"id text primary key check (id like 'key-%')", "id bigint primary key",
		"as key, k.id,", "as key, 'key-' || k.id as id,", "k.org, k.id,", "k.org, 'key-' || k.id,")
	r := startEditedRecipe(t, edits, "keys.sql", "create index on api_keys (org, ('key-' || id))",
		"insert into api_keys values (2, 1, 'owner', repeat('a', 64))")
	r.expectValue(directory+" api-key "+strings.Repeat("a", 64), `{"id":"key-2","org":1}`)
	r.expect("1 key-2 docs.delete", "yes")
	r.expect("1 2 docs.delete", "operation_not_permitted")
	r.MustExec("delete from api_keys")
	r.expect("1 key-2 docs.read", "user_unknown")
	r.expect("1 2 docs.read", "yes")
}
