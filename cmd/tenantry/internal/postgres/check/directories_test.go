package check_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

func TestCheckNotesConstantTenantWithoutKey(t *testing.T) {
	h := hosttest.New(t, `create table keys (secret text, team int, born date);
		grant select on keys to node`)
	const (
		hashed   = "select '_dir' as tenant, encode(sha256(secret::bytea), 'hex') as key from keys"
		unclear  = "select '_dir' as tenant, md5(secret || born) as key from keys"
		constant = `keys: {tenant: "'_dir'"}`
		cost     = "the mapping of table keys has no key, so each change makes nodes read all keys in " +
			"use of the constant tenant '_dir' again; "
	)
	for _, c := range []struct{ query, tables, want string }{
		{hashed, constant, cost + "give it the key encode(sha256(changed.secret::bytea), 'hex'), …"},
		{hashed, "keys: {}", cost + "give it the key …"},
		{unclear, constant, cost + "if the table changes often, select a stored column…"},
		{
			unclear + " union select team::text, secret from keys",
			`keys: {tenant: "(select '_dir'::text union select changed.team::text)"}`, cost + "…",
		},
		{hashed, `keys: {tenant: "'_dir'", key: "encode(sha256(changed.secret::bytea), 'hex')"}`, ""},
		{"select '_dir' as tenant, 'count' as key, count(*) from keys", constant, ""},
		{strings.Replace(unclear, "'_dir'", "team", 1), "keys: {tenant: changed.team}", ""},
	} {
		found, err := h.Check(c.query, c.tables)
		hosttest.Must(t, err)
		got := ""
		for _, f := range found {
			if strings.Contains(f.Text, "mapping") {
				got += f.Text
			}
		}
		if !hosttest.Matches(got, c.want) {
			t.Errorf("%s with %s\n got %s\nwant %s", c.query, c.tables, got, c.want)
		}
	}
}

func TestCheckOfAColumnInPlaceOfAComputedKey(t *testing.T) {
	h := hosttest.New(t, `create table keys (secret text, team int); create index on keys (team);
		grant select on keys to node`)
	check := func() string {
		return h.ScanFindings("select team as tenant, trim(secret) as key from keys",
			"keys: {tenant: changed.team, key: changed.secret}")
	}
	if got := check(); got != "" {
		t.Errorf("without rows: %s", got)
	}
	h.Exec("insert into keys values (' a', 1)")
	if got := check(); !strings.Contains(got, "misses that item") {
		t.Errorf("with a row that it misses: %s", got)
	}
}
