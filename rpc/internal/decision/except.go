package decision

import (
	"bytes"
	"strings"

	"github.com/tenantry/tenantry/rpc/internal/packed"
)

func listExcepts(exceptions packed.List, operation string) bool {
	for exception := range exceptions.All {
		if excepts(exception, operation) {
			return true
		}
	}
	return false
}

// excepts reports whether an exception covers an operation. Each "*" stands for any text. The first
// match of each part leaves the most room for the rest, so one pass is enough.
func excepts(exception, operation string) bool {
	part, exception, hasStar := strings.Cut(exception, "*")
	if !hasStar {
		return part == operation
	}
	rest, found := strings.CutPrefix(operation, part)
	for found {
		part, exception, hasStar = strings.Cut(exception, "*")
		if !hasStar {
			return strings.HasSuffix(rest, part)
		}
		_, rest, found = strings.Cut(rest, part)
	}
	return false
}

// Misleads reports whether older rules may find a wrong yes in a document. Before version 3, a star
// in an exception stands for any text only at the end.
func (o Options) Misleads(rules uint32, kind string, document []byte) (misleads bool) {
	hasExceptions := (kind == KindRole && o.Exceptions) || (kind == KindPlan && o.Plan)
	if rules >= 3 || !hasExceptions {
		return false
	}
	eachText(Field(document, "except"), func(exception []byte) {
		star := bytes.IndexByte(exception, '*')
		misleads = misleads || (star >= 0 && star < len(exception)-1)
	})
	return misleads
}
