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
	} {
		query := "select tenant, 1 as key from (select " + c.selection + ") u(tenant)"
		found, err := h.Check(query, "")
		hosttest.Must(t, err)
		got := ""
		for _, f := range found {
			if _, rest, ok := strings.Cut(f.Text, "unrelated integer keys "); ok && f.IsNote {
				got, _, _ = strings.Cut(rest, ",")
			}
		}
		if got != c.want || strings.Contains(fmt.Sprint(found), "the query fails") {
			t.Errorf("%s\n got %v\nwant %q", c.selection, found, c.want)
		}
	}
}
