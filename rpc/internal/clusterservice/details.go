package clusterservice

import (
	"context"
	"strings"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// getsDetails reports whether the caller gets the texts that may quote the origin. An error about
// one tenant may quote the row of another. A node says whether it asks for such a caller.
func getsDetails(ctx context.Context, isAskedByNode bool) bool {
	if request.IsForwarded(ctx) {
		return isAskedByNode
	}
	return request.AuthorizeOperator(ctx) == nil
}

// hideFaultTexts empties the texts of faults, unless the caller is an operator or a node.
func hideFaultTexts(ctx context.Context, faults []*tenantryv1.Fault) {
	if request.AuthorizeOperator(ctx) == nil {
		return
	}
	for _, f := range faults {
		f.Text = ""
	}
}

// troubles returns the readiness of this node.
func (s *Service) troubles(withDetails bool) (ready bool, reasons, degraded []string) {
	if withDetails {
		ready, reasons, degraded = s.readiness.Readiness()
	} else {
		ready, reasons, degraded = s.readiness.PublicReadiness()
	}
	return ready, validTexts(reasons), validTexts(degraded)
}

// validText replaces invalid UTF-8. A text may quote the error of another server, and one bad byte
// would fail the whole response.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

func validTexts(texts []string) (valid []string) {
	for _, text := range texts {
		valid = append(valid, validText(text))
	}
	return valid
}
