package sqltext

import (
	"regexp"
	"slices"
)

// readsElsewhere matches the built-in functions that read data which their call does not show as a
// table: a query in a text, files, large objects, sequences, and privileges.
var readsElsewhere = regexp.MustCompile(`^(` +
	`(query|cursor|table|schema|database)_to_xml\w*|ts_stat|ts_rewrite|` +
	`pg_read_(binary_)?file|pg_stat_file|pg_ls_\w+|lo_get|lo_open|loread|` +
	`currval|lastval|pg_sequence_last_value|pg_has_role|has_(any_column|column|database|` +
	`foreign_data_wrapper|function|language|largeobject|parameter|schema|sequence|server|table|` +
	`tablespace|type)_privilege|(obj|col|shobj)_description|to_reg(class|role|namespace))$`)

// OpaqueCalls returns the built-in functions in some SQL that read more than its tables.
func OpaqueCalls(sql string) (names []string) {
	tokens := parse(sql)
	for i, t := range tokens {
		isCall := t.IsName() && i+1 < len(tokens) && tokens[i+1].Is("(")
		if isCall && readsElsewhere.MatchString(t.Text) && !slices.Contains(names, t.Text) {
			names = append(names, t.Text)
		}
	}
	return names
}

// IsDynamic reports whether the body of a function may run SQL from a text: with EXECUTE, or in a
// DO block. So may a body that it cannot read.
func IsDynamic(body string) bool {
	if _, err := Tokens(body); err != nil {
		return true
	}
	tokens := parse(body)
	for i, t := range tokens {
		if t.Type != Word || i+1 == len(tokens) {
			continue
		}
		next := tokens[i+1]
		isColumn := i > 0 && (tokens[i-1].Is(".") || tokens[i-1].Text == "as")
		if t.Text == "execute" && !isColumn {
			return true
		}
		if t.Text == "do" && (next.Type == String || next.Text == "language") {
			return true
		}
	}
	return false
}
