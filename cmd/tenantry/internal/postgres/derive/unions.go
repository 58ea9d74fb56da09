package derive

import "slices"

// IntegerTenants returns the integer columns of tables whose values become tenants. Only a union
// has several. Each comes first in a list of the columns that the query joins it to.
func (r *Result) IntegerTenants() (all [][]Source) {
	tenant := r.fields.find("tenant")
	if tenant == nil {
		return nil
	}
	joined := make(map[*column][]*column)
	for _, l := range r.links {
		if l.relates != equal || len(l.from) != 1 {
			continue
		}
		if ends := slices.Concat(l.from[0].leaves(), l.to.leaves()); len(ends) == 2 {
			joined[ends[0]] = append(joined[ends[0]], ends[1])
			joined[ends[1]] = append(joined[ends[1]], ends[0])
		}
	}
	for _, leaf := range tenant.leaves() {
		if !leaf.isStoredInteger() {
			continue
		}
		var sources []Source
		columns := []*column{leaf}
		for i := 0; i < len(columns); i++ {
			c := columns[i]
			columns = merged(columns, joined[c])
			if c.isStoredInteger() {
				sources = merged(sources, c.sources)
			}
		}
		all = append(all, sources)
	}
	return all
}

func (c *column) isStoredInteger() bool { return c.rows.relation != nil && c.Family == "int" }
