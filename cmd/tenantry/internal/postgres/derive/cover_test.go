package derive_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

// drawJoins returns a query over the tables t0 to t5, with up to some conditions for each join.
func drawJoins(r *rand.Rand, conditions int) string {
	column := func(alias int) string { return fmt.Sprintf("x%d.%c", alias, 'a'+r.IntN(3)) }
	tables := 2 + r.IntN(5)
	var b strings.Builder
	fmt.Fprintf(&b, "select %s as tenant, %s as key from t0 x0", column(0), column(r.IntN(2)))
	for i := 1; i < tables; i++ {
		source := fmt.Sprint("t", i)
		switch r.IntN(8) {
		case 0:
			source = fmt.Sprint("t", r.IntN(i))
		case 1, 2:
			source = "(select a, b, c from " + source + ")"
		}
		fmt.Fprintf(&b, " join %s x%d on true", source, i)
		for range 1 + r.IntN(conditions) {
			condition := " and %s = %s"
			if r.IntN(8) == 0 {
				condition = " and (%s = %s or %[1]s is null)"
			}
			fmt.Fprintf(&b, condition, column(i), column(r.IntN(i)))
		}
	}
	return b.String()
}

func TestOtherIndexesLeaveEntriesRight(t *testing.T) {
	tables := make(map[string]*derive.Relation)
	catalog := anyTable()
	catalog.Relation = func(_, name string) (*derive.Relation, error) { return tables[name], nil }
	drawIndexes := func(r *rand.Rand) {
		for i := range 6 {
			name := fmt.Sprint("t", i)
			tables[name] = &derive.Relation{Name: name, SQL: name, IsTable: true}
			for _, c := range []string{"a", "b", "c"} {
				index := r.IntN(3)
				tables[name].Columns = append(tables[name].Columns, derive.Column{
					Name: c, SQL: c, Type: derive.Type{Family: "int", IsExact: true},
					IsIndexed: index > 0, IsUnique: index > 1,
				})
			}
		}
	}
	var doubted int
	seeds := testsize.Choose[uint64](200, 1000)
	for seed := range seeds {
		conditions := 1 + int(seed%2)
		r := rand.New(rand.NewPCG(seed, 0))
		sql := drawJoins(r, conditions)
		drawIndexes(r)
		result, err := derive.Query(catalog, sql)
		if err != nil {
			t.Fatal(err)
		}
		drawIndexes(r)
		entries := make(map[*derive.Relation]derive.Entry)
		for _, table := range result.Tables {
			entries[tables[table.Name]] = derive.Entry{
				Tenant: table.Tenant.String(), Key: table.Key.String(), NullIsAll: table.NullIsAll,
			}
		}
		short, err := derive.Short(catalog, sql, entries)
		if err != nil {
			t.Fatal(err)
		}
		doubted += min(len(short), 1)
		if len(short) > 0 && conditions == 1 {
			t.Errorf("seed %d: %s %v is short for %s", seed, short[0].Name, entries[short[0]], sql)
		}
	}
	if doubted > int(seeds/100) {
		t.Errorf("%d of %d queries with cycles of joins have entries that count as short",
			doubted, seeds/2)
	}
}

func TestShort(t *testing.T) {
	const (
		query  = "select m.tenant from m join g on g.key = m.id or g.key = m.key, h where h.id = m.id"
		lookUp = "select tenant from m where id = changed.id"
	)
	catalog := anyTable()
	m, _ := catalog.Relation("", "m")
	g, _ := catalog.Relation("", "g")
	h, _ := catalog.Relation("", "h")
	for tenant, isShort := range map[string]bool{
		"":                 false,
		"(" + lookUp + ")": false,
		"(select x.tenant from m x where changed.id = x.id)": false,
		"(select 1 union all " + lookUp + ")":                false,
		"(" + lookUp + " union select 1 limit 1)":            true,
		"(" + lookUp + " union select 1 except select 2)":    true,
		"(" + lookUp + " and key > 1)":                       true,
		"changed.tenant":                                     true,
	} {
		entries := map[*derive.Relation]derive.Entry{
			m: {Tenant: "changed.tenant"}, g: {}, h: {Tenant: tenant},
		}
		short, err := derive.Short(catalog, query, entries)
		if err != nil || (len(short) > 0) != isShort {
			t.Errorf("%q: %d tables are short, %v", tenant, len(short), err)
		}
	}
}
