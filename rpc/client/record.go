package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
)

// DecisionRecord describes a decision for [Config.OnDecision]. Its JSON is a line of a node's log
// of decisions, with "via":"library". A field is empty where it does not apply.
type DecisionRecord struct {
	Time                    time.Time
	Tenant, User, Operation string
	Quantity                string
	Current                 bool

	// Outcome is "yes", "no", or "error".
	Outcome string
	// Role permits a yes.
	Role string
	// Roles are the user's, for a no.
	Roles []string
	// Reasons has the distinct codes of a no, or the reason of an error.
	Reasons []string
	Cost    string
	// Freshness is "fresh", "provisional", or "stale".
	Freshness string

	// Node has sent the answer or its inputs.
	Node    string
	TraceID string
	// Local is set unless a node has answered with this outcome. Only such records are missing from
	// the nodes' logs.
	Local bool
}

// MarshalJSON implements [encoding/json.Marshaler].
func (r DecisionRecord) MarshalJSON() ([]byte, error) {
	return decisionlog.AppendJSON(nil, &decisionlog.Record{
		Source: decisionlog.Source{Via: decisionlog.ViaLibrary}, Time: r.Time,
		Tenant: r.Tenant, User: r.User, Operation: r.Operation, Quantity: r.Quantity,
		Current: r.Current, Outcome: r.Outcome, Role: r.Role, Roles: r.Roles, Reasons: r.Reasons,
		Cost: r.Cost, Freshness: r.Freshness, Node: r.Node, TraceID: r.TraceID, Local: r.Local,
	}), nil
}

// record reports the final answer to a question. A price has no user, so it is no decision.
func (c *call) record(ctx context.Context, q *decision.Question, a *Authorization, err error) {
	if c.client.recorder == nil || q.Type == decision.Price {
		return
	}
	r := DecisionRecord{
		Time: time.Now(), Tenant: q.Tenant, User: q.User, Operation: q.Operation,
		Quantity: q.Quantity.String(), Current: c.client.current, Local: !c.atNode,
	}
	if span := trace.SpanContextFromContext(ctx); span.HasTraceID() {
		r.TraceID = span.TraceID().String()
	}
	if f := a.Freshness; f != nil {
		r.Freshness = strings.ToLower(f.GetState().String())
		r.Node = f.GetNode()
	}
	switch {
	case err != nil:
		r.Outcome = decisionlog.Error
		r.Reasons = []string{recordedReason(q, err)}
		r.Local = r.Local || !isLoggedByNode(err)
		if errors.Is(err, ErrStale) {
			r.Freshness = "stale"
		}
	case a.Allowed:
		r.Outcome = decisionlog.Yes
		r.Role = a.Role
		r.Cost = a.Cost
	default:
		r.Outcome = decisionlog.No
		r.Roles = slices.Clone(a.Roles)
		r.Cost = a.Cost
		for _, d := range a.Denials() {
			r.Reasons = append(r.Reasons, string(d.Code))
		}
		r.Reasons = slices.Compact(r.Reasons)
	}
	c.client.recorder.report(r)
}

// recordMany records each operation. As at a node, a list of an invalid length gets one record.
func (c *call) recordMany(ctx context.Context, q decision.Question, operations []string,
	all []Authorization, err error) {
	if c.client.recorder == nil {
		return
	}
	if len(operations) == 0 || len(operations) > decision.MaxOperations {
		operations = []string{""}
	}
	var a Authorization
	for i, operation := range operations {
		q.Operation = operation
		if err == nil {
			a = all[i]
		}
		c.record(ctx, &q, &a, err)
	}
}

// recordCredits records a credit check. A missing cost or balance is a no, as at a node.
func (c *call) recordCredits(ctx context.Context, q *decision.Question, credits Credits,
	err error) {
	if c.client.recorder == nil {
		return
	}
	a := Authorization{Allowed: credits.CanAfford, Cost: credits.Cost, Freshness: credits.Freshness}
	code := decision.TooFewCredits
	if errors.Is(err, ErrNotFound) {
		code = decision.NoBalance
		if Reason(err) == decision.NotConfigured {
			code = decision.NotConfigured
		}
		a.Freshness = freshnessOf(nil, err)
		err = nil
	}
	if !a.Allowed {
		a.Reasons = []string{code}
	}
	c.record(ctx, q, &a, err)
}

// recorder shields decisions from [Config.OnDecision].
type recorder struct {
	onDecision func(DecisionRecord)
	log        *slog.Logger
	panics     rate.Sometimes
}

func (r *recorder) report(record DecisionRecord) {
	defer func() {
		if cause := recover(); cause != nil {
			r.panics.Do(func() {
				r.log.Warn("tenantry: OnDecision panicked, so records may be lost", "error", cause)
			})
		}
	}()
	r.onDecision(record)
}

func recordedReason(q *decision.Question, err error) string {
	switch {
	case errors.Is(err, ErrClosed):
		return "closed"
	case errors.Is(err, context.Canceled):
		return "canceled"
	case !utf8.ValidString(q.Tenant), !utf8.ValidString(q.User), !utf8.ValidString(q.Operation):
		return "invalid_argument" // no request can carry such a name
	}
	return cmp.Or(Reason(err), "unreachable")
}

// isLoggedByNode reports whether the error of a request comes from a node that has read the
// question.
func isLoggedByNode(err error) bool {
	switch Reason(err) {
	case "", reasonOldNode, reasonBusy, "no_keys":
		return false
	case reasonStale: // this process refuses for a node of 0.8.0, and adds no knowledge
		return detailOf[*tenantryv1.Knowledge](err) != nil
	}
	return !errors.Is(err, ErrUnauthenticated)
}
