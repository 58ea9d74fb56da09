package depend_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

const secretsSchema = `
	create extension citext;
	create schema extensions;
	create extension pgcrypto schema extensions;
	grant usage on schema extensions to node;
	alter role node set search_path = public, extensions;
	set search_path = public, extensions;
	create table teams (id int primary key, slug text unique);
	create table keys (id int primary key, team int, secret text, "Salt" varchar(9), raw bytea,
		uid uuid, mail citext, plain text collate "C", meta jsonb, born date);
	create index on keys (team);
	create view live as select id, team, secret from keys where born is null;
	create function key_hash(text) returns text language sql immutable
		return encode(sha256(convert_to($1, 'UTF8')), 'hex');
	create function peppered(text) returns text language sql stable
		return md5($1 || current_setting('app.pepper'));
	create function slow_hash(text) returns text language sql immutable return crypt($1, 'ab');
	grant select on all tables in schema public to node`

const (
	hash        = "encode(sha256(secret::bytea), 'hex')"
	changedHash = "encode(sha256(changed.secret::bytea), 'hex')"
	hashedKeys  = "select 'dir' as tenant, " + hash + " as key from keys"
)

// keysOf returns the key of a table's entry for a query, and for its view.
func keysOf(h *hosttest.Host, query, table string) (both []string) {
	h.Helper()
	h.Exec("drop view if exists items; set search_path = public, extensions; " +
		"create view items as " + query)
	for _, sql := range []string{query, "table items"} {
		d, err := h.Derive(sql)
		hosttest.Must(h.T, err)
		for _, e := range d.Entries {
			if e.Name == table {
				both = append(both, hosttest.Kind(h.T, sql, e.String(), "").Kinds()[0].Tables()[0].Key)
			}
		}
	}
	return both
}

// expectSameKeys expects that the keys of an entry are those that an expression selects.
func expectSameKeys(h *hosttest.Host, expression string) {
	h.Helper()
	for _, key := range keysOf(h, "select team as tenant, "+expression+" as key from keys", "keys") {
		err := h.Server.Exec("postgres", fmt.Sprintf(`set search_path = public, extensions;
			do $do$ begin assert not exists (
				select from keys changed where (%s)::text collate "C" is distinct from (%s) collate "C");
			end $do$`, expression, sqltext.Rows(key)))
		if key == "" || err != nil {
			h.Errorf("%s has the key %q: %v", expression, key, err)
		}
	}
}

const someSecrets = `; insert into keys values
	(1, 1, 'Ab=', 'x', '\x00ff', gen_random_uuid(), 'A@b', 'Cd', '{"a": {"b": "c"}}'),
	(2, 1, 'é ''a''', '', '', null, 'a', '', '{}'), (3, 1, null, null, null, null, null, null, null)`

func TestHashedKeys(t *testing.T) {
	h := hosttest.New(t, secretsSchema+someSecrets)
	for _, expression := range []string{
		hash, "ENCODE(pg_catalog.SHA512(CAST(secret AS BYTEA)), 'base64')", "sha256(secret::bytea)",
		"encode(sha256(convert_to(secret, 'UTF8')), 'hex')", "encode(raw, 'hex')", "md5(raw)",
		"encode(digest(secret, 'sha256'), 'hex')", "encode(extensions.digest(plain, 'sha1'), 'hex')",
		"encode(hmac(secret, 'pepper', 'sha256'), 'hex')", "md5(secret)::uuid", "key_hash(secret)",
		`encode(sha256(("Salt" || secret)::bytea), 'hex')`, "encode(sha256(raw || 'x'), 'hex')",
		"encode(sha256(uid::text::bytea), 'hex')", "encode(sha224(uuid_send(uid)), 'hex')",
		"encode(sha256(lower(mail)::bytea), 'hex')", "md5(meta -> 'a' ->> 'b')",
		"encode(sha256(decode(md5(secret), 'hex')), 'hex')", "'k_' || left(" + hash + ", 32)",
		"substring(" + hash + " from 1 for 9)", "right(" + hash + ", -4)", hash + "::varchar(9)",
		"translate(trim(trailing '=' from encode(raw, 'base64')), '+/', '-_')",
		`md5(concat("Salt", ':', secret))`, `md5(coalesce("Salt", '') || trim(secret))`,
	} {
		expectSameKeys(h, expression)
	}
}

func TestAnyComputedKeyIsTheSelectedOne(t *testing.T) {
	h := hosttest.New(t, secretsSchema+someSecrets)
	forms := []string{
		"encode(sha256((#)::bytea), 'hex')", "encode(convert_to(#, 'UTF8') || raw, 'base64')",
		"# || #", "# || (id || #)", "(#)::varchar(3)", "upper(#)", "replace(#, 'a', #)",
		"replace(mail, 'a', 'x')", "replace(mail::text, 'a', 'x')", "left(#, -1)", "key_hash(#)",
		"coalesce(#, 'none')", "trim(both 'a' from #)", "concat(#, id)", "md5(#)::uuid::text",
	}
	columns := []string{"secret", `"Salt"`, "(meta ->> 'a')"}
	for seed := range testsize.Choose[uint64](10, 100) {
		r := rand.New(rand.NewPCG(seed, 0))
		expression := "rtrim(#)"
		for range 1 + r.IntN(4) {
			expression = strings.Replace(expression, "#", forms[r.IntN(len(forms))], 1)
		}
		expectSameKeys(h, strings.ReplaceAll(expression, "#", columns[r.IntN(len(columns))]))
	}
}

func TestWhereAComputedKeyCounts(t *testing.T) {
	h := hosttest.New(t, secretsSchema)
	from := func(key, rest string) string {
		return "select 'dir' as tenant, " + key + " as key from " + rest
	}
	const orNone = "md5(coalesce(secret, 'none'))"
	for want, queries := range map[string][]string{
		changedHash: {
			hashedKeys, hashedKeys + " where born is null", hashedKeys + " group by id",
			hashedKeys + " left join teams t on t.id = team", from(hash, "live"),
			"with k as (table live) " + from(hash, "k"),
			hashedKeys + " union all select 'dir', slug from teams",
			hashedKeys + " union select 'dir', key_hash(slug) from teams",
		},
		"": {
			from("peppered(secret)", "keys"), from("crypt(secret, 'ab')", "keys"),
			from("slow_hash(secret)", "keys"), from("md5(secret || random())", "keys"),
			from("md5(born::text)", "keys"), from("initcap(plain)", "keys"),
			from("secret::int", "keys"), from("secret::uuid", "keys"),
			from("string_agg(secret, '')", "keys"), from("regexp_split_to_table(secret, '')", "keys"),
			from("key_hash(secret || slug)", "keys, teams"), hashedKeys + " limit 3",
			from(orNone, "teams t left join keys on team = t.id"),
			from(orNone, "teams t left join live on team = t.id"),
			from(orNone, "keys group by rollup (secret)"),
			from(orNone, "(select secret from keys group by rollup (secret)) k"),
			from("key_hash(mail)", "keys group by mail"),
			from(hash, "(select max(secret) as secret from keys group by team) k"),
			from(hash, "(select secret::varchar(3) from keys) k"),
			from(hash, "(select secret from keys limit 3) k"),
		},
	} {
		for _, query := range queries {
			if got := keysOf(h, query, "keys"); !slices.Equal(got, []string{want, want}) {
				t.Errorf("%s\n got %q\nwant %q", query, got, want)
			}
		}
	}
	const lookUp = "(select " + hash + " from keys where team = changed.id)"
	got := keysOf(h, hashedKeys+" join teams t on t.id = team", "teams")
	if !slices.Equal(got, []string{lookUp, lookUp}) {
		t.Errorf("a joined table has the keys %q", got)
	}
}

func TestCoverageOfComputedKeys(t *testing.T) {
	h := hosttest.New(t, secretsSchema)
	entry := func(key string) string { return fmt.Sprintf(`keys: {tenant: "'dir'", key: %q}`, key) }
	for _, c := range []struct {
		entries          string
		isExact, isShort bool
	}{
		{entry(changedHash), true, false},
		{`keys: {tenant: "'dir'"}`, true, false}, // as files of 0.6.0 have it
		{"keys: {}", true, false},                // as files of 0.5.0 have it
		{entry("ENCODE(sha256(cast(changed.secret as bytea)),'hex'::text)"), false, false},
		{entry("encode(sha256(changed.secret::bytea), 'base64')"), false, true},
		{entry("changed.secret"), false, true},
	} {
		kind := hosttest.Kind(t, hashedKeys, c.entries, "").Kinds()[0]
		got, err := depend.Cover(t.Context(), h.DB, kind)
		if err != nil || got.IsExact != c.isExact || (len(got.Lacks) > 0) != c.isShort {
			t.Errorf("%s: got %+v, %v", c.entries, got, err)
		}
	}
}

// Stored files mark the hash of tables with a computed key.
func TestStampOfAComputedKey(t *testing.T) {
	h := hosttest.New(t, secretsSchema)
	for query, isPlain := range map[string]bool{
		hashedKeys: false,
		"select team as tenant, md5(secret) as key, key_hash(secret) from keys": true,
	} {
		d, err := h.Derive(query)
		hosttest.Must(t, err)
		stamp := d.Stamp(query, d.Tables())
		plainHash := strings.Split(string(kinds.NewStamp(query, d.Tables(), nil)), "-")[1]
		if slices.Contains(strings.Split(string(stamp), "-"), plainHash) != isPlain {
			t.Errorf("%s has the stamp %s", query, stamp)
		}
		text := fmt.Sprintf("kinds: [{name: k, class: reference, ttl: 1h, "+
			"postgres: {query: %q, derived: %s, tables: {%s}}}]", query, stamp, &d.Entries[0])
		set, err := kinds.Parse("kinds.yaml", []byte(text), kinds.Options{})
		hosttest.Must(t, err)
		if !set.Kind("k").HasDerivedTables() {
			t.Errorf("%s: the stamp %s does not fit", query, stamp)
		}
	}
}
