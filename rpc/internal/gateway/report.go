package gateway

import (
	"context"
	"errors"
	"regexp"
	"time"

	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// reportPatience limits all waits under [Settings.ReportOnly], so that the proxy has its answer
// within 250 ms.
const reportPatience = 240 * time.Millisecond

// barePath matches a path without its parameters. It skips whole URLs, which may hold passwords.
var barePath = regexp.MustCompile(`^/[^?#;]*`)

// sourceOf describes a request for the log. A path may hold secrets, so the log gets one only while
// a team looks for missing routes.
func (s *Settings) sourceOf(c *clientRequest, m *match) decisionlog.Source {
	source := decisionlog.Source{Via: decisionlog.ViaGateway}
	switch {
	case m.route != nil:
		source.Route = m.route.Pattern
	case s.ReportOnly:
		source.Method = c.method
		source.Path = barePath.FindString(c.target)
	}
	return source
}

// record counts and logs a passage. A 401 or 403 is a no, and a 503 an error.
func (h *Handler) record(ctx context.Context, p *passage, err error) {
	q := p.question
	switch {
	case q == nil:
	case p.refused != "":
		h.decisions.RecordWithoutInputs(ctx, q, string(p.refused))
	case err != nil && request.IsRefusal(err):
		reasons := []string{request.Reason(err)}
		if why, ok := errors.AsType[auth.RefusedError](err); ok {
			reasons = append(reasons, string(why))
		}
		h.decisions.RecordWithoutInputs(ctx, q, reasons...)
	default:
		h.decisions.Record(ctx, q, &p.Decision, err)
	}
}
