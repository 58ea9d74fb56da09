package check_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

func TestCheckNotesTenantsThatCollide(t *testing.T) {
	h := hosttest.New(t, `
		create table companies (id serial primary key, uid uuid);
		create table company_sites (id bigint primary key, owner int references companies, uid uuid);
		create table shops (number int generated always as identity);
		create table shop_floors (number int generated always as identity);
		create table branches (id int primary key default nextval('companies_id_seq'));
		create table billing (id int primary key references companies);
		create table invoices (payer int references billing, n int, primary key (n, payer));
		create table lines (n int, debtor int, foreign key (n, debtor) references invoices);
		create table editors (place int references company_sites);
		create table loose (company_id int, "companyId" int, shop_id int, target int);
		create view places as select id from companies union select id from company_sites;
		grant select on all tables in schema public to node`)
	const companies = "id from companies union all select "
	for _, c := range []struct{ selection, want string }{
		{companies + "id from company_sites", "companies.id and company_sites.id"},
		{"id from places", "companies.id and company_sites.id"},
		{"id::text from billing union select place::text from editors", "billing.id and editors.place"},
		{"number from shops union select number from shop_floors", "shops.number and shop_floors.number"},
		{"company_id from loose union select shop_id from loose", "loose.company_id and loose.shop_id"},
		{
			"target from loose join companies on id = target union " +
				"select id from loose join company_sites on id = target",
			"loose.target and company_sites.id",
		},
		{companies + "owner from company_sites", ""},
		{companies + "id from branches", ""},
		{companies + "debtor from lines", ""},
		{companies + `company_id from loose union select "companyId" from loose`, ""},
		{companies + "target from loose join billing on id = target", ""},
		{"id from companies except select target from loose", ""},
		{"uid from companies union select uid from company_sites", ""},
		{"id::text from companies union select 's-' || id from company_sites", ""},
		{
			"'s-' || id from companies union select 's-' || id from company_sites",
			"companies.id and company_sites.id",
		},
	} {
		query := "select tenant, 1 as key from (select " + c.selection + ") u(tenant)"
		expectCollision(h, query, "tenants", c.want)
	}
}

// expectCollision expects a note on the tenants or the keys of two columns, or none for "".
func expectCollision(h *hosttest.Host, query, names, want string) {
	h.Helper()
	found, err := h.Check(query, "")
	hosttest.Must(h.T, err)
	got := ""
	for _, f := range found {
		_, rest, ok := strings.Cut(f.Text, "its "+names+" from the unrelated integer keys ")
		if ok && f.IsNote {
			got, _, _ = strings.Cut(rest, ",")
		}
	}
	if got != want || strings.Contains(fmt.Sprint(found), "the query fails") {
		h.Errorf("%s\n got %v\nwant %q", query, found, want)
	}
}

func TestCheckNotesKeysThatCollide(t *testing.T) {
	h := hosttest.New(t, `
		create table people (id serial primary key, org int, uid uuid, unique (org, id));
		create table api_keys (id serial primary key, org int, uid uuid, owner int references people);
		create table bots (number bigint generated always as identity, org int);
		create table seats (person int references people, org int, primary key (org, person));
		create table guests (guest int references people, org int);
		create table admins (id int primary key references people, org int);
		create table deputies (agent int, org int, foreign key (org, agent) references seats);
		create table loose (user_id int, "invitedUserId" int, org int);
		create table user_tokens (id serial, org int);
		create view callers as select org, id::text from people union all
			select org, id::text from api_keys;
		create view prefixed as select org, id::text from people union all
			select org, 'key-' || id from api_keys;
		grant select on all tables in schema public to node`)
	const (
		people = "org, id from people union all select "
		texts  = "org, id::text from people union all select "
		both   = "people.id and api_keys.id"
	)
	for _, c := range []struct{ selection, want string }{
		{people + "org, id from api_keys", both},
		{people + "org, number from bots", "people.id and bots.number"},
		{"org, person from seats union select org, id from api_keys", "seats.person and api_keys.id"},
		{
			"org, user_id from loose union select org, id from user_tokens",
			"loose.user_id and user_tokens.id",
		},
		{texts + "org, cast(id as varchar(20)) from api_keys", both},
		{texts + "org, concat(id) from api_keys", both},
		{texts + "org, '' || id from api_keys", both},
		{"org, id from callers", both},
		{"org, 'u-' || id from callers", both},
		{"org, 'u-' || id from people union select org, concat('u-', id) from api_keys", both},
		{people + "org, guest from guests union all select org, id from api_keys", both},
		{texts + "org, 'bot-' || number from bots union select org, id::text from api_keys", both},
		{people + "1, id from api_keys", both},
		{people + "coalesce(org, 0), id from api_keys", both},
		{"'_all', id from people union select '_all', id from api_keys", both},
		{"org, id from seats, (select id from people union select id from api_keys) u", both},

		{people + "org, owner from api_keys", ""},
		{people + "org, id from admins union select org, id from people", ""},
		{"org, person from seats union select org, guest from guests", ""},
		{"org, person from seats union select org, agent from deputies", ""},
		{`org, user_id from loose union select org, "invitedUserId" from loose`, ""},
		{texts + "org, 'key-' || id from api_keys", ""},
		{texts + "org, concat('key-', id) from api_keys", ""},
		{people + "org, -id from api_keys", ""},
		{"org, id from prefixed", ""},
		{"org, uid from people union select org, uid from api_keys", ""},
		{texts + "org, uid::text from api_keys", ""},
		{"'_people', id from people union select '_keys', id from api_keys", ""},
		{"org::text, id from people union select '_keys', id from api_keys", ""},
		{"org::text, id from people union select 'site-' || org, id from api_keys", ""},
		{"org::text, id from people union select uid::text, id from api_keys", ""},
	} {
		query := "select tenant, key from (select " + c.selection + ") u(tenant, key)"
		expectCollision(h, query, "keys", c.want)
	}
}
