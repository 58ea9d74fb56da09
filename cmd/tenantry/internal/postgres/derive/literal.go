package derive

import (
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// literal is a string, a whole number, true, or false. Any other expression has no SQL.
type literal struct {
	// sql leaves out the casts.
	sql string
	// casts has the [Type.Family] of each cast.
	casts []string
}

func literalOf(s span) literal {
	value, casts := s.unwrapped().cut(":")
	var l literal
	switch {
	case len(value) == 1 && value.has(0, "(") && !value.isSubquery(0):
		l = literalOf(value)
	case len(value) == 2 && value.has(0, "cast ("):
		inner, typ := value[1].inner.cut("as")
		typ.take("as")
		l = literalOf(inner)
		l.casts = append(l.casts, familyOf(typ))
	case len(value) == 1 && value[0].Type == sqltext.String:
		l.sql = value[0].raw
	case len(value) == 1 && (value.isNumber(0) || value.isAny(0, "true false")):
		l.sql = value[0].Text
	case len(value) == 2 && value.has(0, "-") && value.isNumber(1):
		l.sql = "-" + value[1].Text
	}
	for casts.take(": :") {
		var typ span
		typ, casts = casts.cut(":")
		l.casts = append(l.casts, familyOf(typ))
	}
	if len(casts) > 0 {
		return literal{}
	}
	return l
}

// familyOf returns the [Type.Family] for the name of a type.
func familyOf(typ span) string {
	switch strings.ToLower(typ.String()) {
	case "text", "varchar", "character varying":
		return "text"
	case "int", "integer", "int4", "int8", "bigint":
		return "int"
	}
	return typ.String()
}

// staysIn reports whether the literal exists, and has only casts to some families.
func (l literal) staysIn(families ...string) bool {
	isOther := func(family string) bool {
		return !slices.Contains(families, strings.Replace(family, " . ", ".", 1))
	}
	return l.sql != "" && !slices.ContainsFunc(l.casts, isOther)
}

var (
	tenantName = regexp.MustCompile(`^(?:[eE]?'|\$\w*\$)?([\w.-]+)(?:'|\$\w*\$)?$`)
	// A cast or a union can give a number or a UUID another text, unless it is in its printed form.
	numberOrUUID = regexp.MustCompile(`(?i)^(-?\.?\d[\da-fox_.-]*|[\da-f-]{32,})$`)
	printedForm  = regexp.MustCompile(`^(0|-?[1-9]\d*|[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12})$`)
)

// tenant returns the SQL for the tenant that the literal names, or "".
func (l literal) tenant() string {
	match := tenantName.FindStringSubmatch(l.sql)
	isBoolean := l.sql == "true" || l.sql == "false"
	if match == nil || isBoolean || !l.staysIn("text", "int", "uuid") {
		return ""
	}
	name := match[1]
	if numberOrUUID.MatchString(name) && !printedForm.MatchString(name) {
		return ""
	}
	return "'" + name + "'"
}
