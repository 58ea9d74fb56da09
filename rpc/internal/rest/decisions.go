package rest

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
)

// question adds the tenant, the quantity, and the bounds of a request to a question.
func (h *Handler) question(ctx context.Context, r *http.Request,
	asked decision.Question) (q entitlement.Question, err error) {
	q = entitlement.Question{Question: asked, UserField: paramUser}
	q.Source.Via = decisionlog.ViaREST
	if q.Tenant, err = h.tenantOf(ctx, r); err != nil {
		return q, err
	}
	if values := r.Form[paramQuantity]; len(values) > 0 {
		if q.Quantity, err = entitlement.ParseQuantity(&values[0]); err != nil {
			return q, err
		}
	}
	acceptStale, err := parseDuration(r.Form, paramAcceptStale)
	if err != nil {
		return q, err
	}
	q.AcceptStale = acceptStale.AsDuration()
	bounds, err := parseBounds(r.Form)
	if err != nil {
		return q, err
	}
	q.Bounds, err = dispatch.ParseBounds(bounds.GetMaxAge(), 0, nil)
	q.Bounds.SetCurrent(bounds.GetCurrent())
	return q, err
}

// userQuestion returns the question whether the user of a request may run an operation.
func (h *Handler) userQuestion(ctx context.Context, r *http.Request,
	operation string) (entitlement.Question, error) {
	skipCredits, err := parseBool(r.Form, paramSkipCredits)
	if err != nil {
		return entitlement.Question{}, err
	}
	return h.question(ctx, r, decision.ForUser("", operation, r.Form.Get(paramUser), skipCredits))
}

func (h *Handler) authorize(ctx context.Context, r *http.Request,
	args []string) (jsonResponse, error) {
	q, err := h.userQuestion(ctx, r, args[0])
	if err != nil {
		return jsonResponse{}, err
	}
	d, err := h.entitlement.Ask(ctx, &q)
	if err != nil {
		return jsonResponse{}, err
	}
	return combined(&d.Freshness, struct {
		Allowed          bool        `json:"allowed"`
		Reasons          []string    `json:"reasons"`
		CreditCost       json.Number `json:"creditCost,omitempty"`
		AvailableCredits json.Number `json:"availableCredits,omitempty"`
		Role             string      `json:"role,omitempty"`
	}{
		d.Allowed(), append([]string{}, d.Reasons...), json.Number(d.Cost), json.Number(d.Available),
		d.Role,
	})
}

func (h *Handler) authorizeMany(ctx context.Context, r *http.Request,
	_ []string) (jsonResponse, error) {
	operations, err := readOperations(r.Body, r.Form)
	if err != nil {
		return jsonResponse{}, err
	}
	q, err := h.userQuestion(ctx, r, "")
	if err != nil {
		return jsonResponse{}, err
	}
	all, err := h.entitlement.AskMany(ctx, q, operations)
	if err != nil {
		return jsonResponse{}, err
	}
	type result struct {
		Operation string   `json:"operation"`
		Allowed   bool     `json:"allowed"`
		Reasons   []string `json:"reasons"`
		Role      string   `json:"role,omitempty"`
	}
	results := make([]result, len(operations))
	for i, v := range all.Each() {
		results[i] = result{operations[i], v.Allowed(), append([]string{}, v.Reasons...), v.Role}
	}
	return combined(&all.Freshness, map[string]any{"results": results})
}

func (h *Handler) credits(ctx context.Context, r *http.Request,
	args []string) (jsonResponse, error) {
	q, err := h.question(ctx, r, decision.ForCredits("", args[0], r.Form.Get(paramUser)))
	if err != nil {
		return jsonResponse{}, err
	}
	d, err := h.entitlement.Ask(ctx, &q)
	if err != nil {
		return jsonResponse{}, err
	}
	// Without a user, this route says true, like the CRM endpoint that it replaces. An empty user is
	// an invalid parameter.
	return combined(&d.Freshness, struct {
		Operation        string      `json:"operation"`
		CreditCost       json.Number `json:"creditCost"`
		CanAfford        bool        `json:"canAfford"`
		AvailableCredits json.Number `json:"availableCredits,omitempty"`
	}{args[0], json.Number(d.Cost), d.Allowed(), json.Number(d.Available)})
}

// combined returns a document that is made of several entries.
func combined(f *dispatch.CombinedFreshness, document any) (jsonResponse, error) {
	body, err := Marshal(document)
	return jsonResponse{
		body: body, state: f.State, source: f.Source, age: f.Age, node: f.Node,
	}, err
}
