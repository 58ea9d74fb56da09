package kindstry

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// The kinds that decisions read.
const (
	kindStatus, kindRole, kindPlan = "user-status", "role", "plan"
	kindCost, kindBalance          = "credit-config", "credit-balance"
)

// maxCandidates bounds the users and the operations among which a trial looks for a yes.
const maxCandidates = 200

// Decision is the last part of the report.
type Decision struct {
	User      string `json:"user"`
	Operation string `json:"operation"`
	// SkipCredits says that the kinds have no costs or no balances.
	SkipCredits bool     `json:"skipCredits"`
	Allowed     bool     `json:"allowed"`
	Reasons     []string `json:"reasons"`
	Cost        string   `json:"creditCost,omitempty"`
	Available   string   `json:"availableCredits,omitempty"`
	// Note says why the decision was not tried.
	Note string `json:"note,omitempty"`
	// Problem is empty if nothing is wrong. A no is not wrong.
	Problem string `json:"problem,omitempty"`
}

// Decide reads the inputs of one decision from the origin, and applies the rules of a node. Without
// a user or an operation, it chooses them from the documents of [Trial.ReadAll], and prefers a yes.
// It returns nil if the kinds are not about decisions and nobody asked for one.
func (t *Trial) Decide(ctx context.Context, user, operation string) *Decision {
	d := &Decision{User: user, Operation: operation, Reasons: []string{}}
	if t.set.Kind(kindStatus) == nil || t.set.Kind(kindRole) == nil {
		if user == "" && operation == "" {
			return nil
		}
		d.Problem = "a decision needs the kinds user-status and role; add them, or use a preset"
		return d
	}
	d.SkipCredits = !t.serves(kindCost) || !t.serves(kindBalance)
	t.choose(d)
	if d.User == "" || d.Operation == "" {
		d.Note = "not tried; add --user and --operation"
		return d
	}
	v, err := t.rules.Authorize(t.tenant, d.Operation, d.User, d.SkipCredits,
		func(kind, key string) ([]byte, error) { return t.readInput(ctx, kind, key) })
	if err != nil {
		d.Problem = fmt.Sprintf("a node would answer 503: %v", err)
		return d
	}
	d.Allowed, d.Cost, d.Available = v.Allowed(), v.Cost, v.Available
	d.Reasons = append(d.Reasons, v.Reasons...)
	if v.Text("role_unknown") != "" && !t.usersHaveKnownRole() {
		d.Problem = t.set.Kind(kindRole).Place("document.key") + ": no user has a role that the " +
			"origin knows; the roles of a user-status must be the keys of the kind role"
	}
	return d
}

// serves reports whether a node answers for a kind. The preset postgres has empty ones for credits.
func (t *Trial) serves(kind string) bool {
	return slices.ContainsFunc(t.set.Cache(), func(k *cache.Kind) bool { return k.Name == kind })
}

// readInput reads an input of a decision from the origin.
func (t *Trial) readInput(ctx context.Context, kind, key string) ([]byte, error) {
	key = t.cfg.FoldKey(t.set, kind, key)
	if k := t.set.Kind(kind); k == nil || k.HasItems() {
		return t.recall(kind, key)
	}
	doc, err := t.reader.Get(ctx, t.tenant, t.set.Kind(kind).Cache(), key, "")
	if err != nil {
		return nil, fmt.Errorf("%s %q: %w", kind, key, err)
	}
	t.keep(kind, key, doc.Value)
	return doc.Value, nil
}

// recall is readInput for the values that the trial has already seen.
func (t *Trial) recall(kind, key string) ([]byte, error) {
	value := t.values[kind][t.cfg.FoldKey(t.set, kind, key)]
	if value == nil {
		return nil, cache.ErrAbsent
	}
	return value, nil
}

// choose fills in the user and the operation. It looks for a yes, then for a permitted operation.
func (t *Trial) choose(d *Decision) {
	users := candidates(cmp.Or(d.User, t.named[kindStatus]), t.keys(kindStatus))
	operations := candidates(cmp.Or(d.Operation, t.named[kindCost]), t.operations())
	if len(users) == 0 || len(operations) == 0 {
		return
	}
	for _, skipCredits := range []bool{d.SkipCredits, true} {
		for _, d.User = range users {
			for _, d.Operation = range operations {
				v, err := t.rules.Authorize(t.tenant, d.Operation, d.User, skipCredits, t.recall)
				if err == nil && v.Allowed() {
					return
				}
			}
		}
	}
	hasRoles := func(user string) bool { return len(t.listsOf(kindStatus, user).Roles) > 0 }
	d.User, d.Operation = users[max(slices.IndexFunc(users, hasRoles), 0)], operations[0]
}

func candidates(given string, all []string) []string {
	if given != "" {
		return []string{given}
	}
	return all[:min(len(all), maxCandidates)]
}

// operations returns the operations with a cost, and then one for each permission.
func (t *Trial) operations() []string {
	all := t.keys(kindCost)
	for _, role := range t.keys(kindRole) {
		for _, permission := range t.listsOf(kindRole, role).Permissions {
			if kinds.MistakeOf(permission) != kinds.NoMistake {
				continue
			}
			if prefix, isWildcard := strings.CutSuffix(permission, "*"); isWildcard {
				permission = prefix + "example"
			}
			if permission != "" {
				all = append(all, permission)
			}
		}
	}
	return all
}

// usersHaveKnownRole reports whether any user has a role that the trial has seen.
func (t *Trial) usersHaveKnownRole() bool {
	for user := range t.values[kindStatus] {
		for _, role := range t.listsOf(kindStatus, user).Roles {
			if _, err := t.recall(kindRole, strings.Trim(string(role), `"`)); err == nil {
				return true
			}
		}
	}
	return false
}

func (t *Trial) keys(kind string) []string { return slices.Sorted(maps.Keys(t.values[kind])) }

// lists are the lists in the value of a user, a role, or a plan.
type lists struct {
	Roles       []json.RawMessage `json:"roles"` // strings or numbers
	Permissions []string          `json:"permissions"`
}

func (t *Trial) listsOf(kind, key string) (l lists) {
	if json.Unmarshal(t.values[kind][key], &l) != nil {
		return lists{} // checkInputs reports it
	}
	return l
}

// checkInputs adds a step for the values of a kind that no decision can use.
func (t *Trial) checkInputs(k *kinds.Kind) {
	var unusable []Step
	for _, key := range t.keys(k.Name()) {
		value := t.values[k.Name()][key]
		if value == nil {
			continue
		}
		if err := t.rules.Check(k.Name(), key, value); err != nil {
			unusable = append(unusable, Step{
				Kind: k.Name(), Step: "item " + key, Kept: fmt.Sprintf("%.200s", value),
				Place:   k.Place("document.value"),
				Problem: fmt.Sprintf("no decision can use it: %v; %s", err, wantedValue(k.Name())),
			})
		}
	}
	if n := len(unusable); n > 1 {
		unusable[0].Note = fmt.Sprintf("%d items of this kind are unusable", n)
	}
	t.steps = append(t.steps, unusable[:min(len(unusable), 1)]...)
}

func wantedValue(kind string) string {
	const advice = "make document.value look like "
	switch kind {
	case kindStatus:
		return advice + `{"status":"active","roles":["admin"]}`
	case kindCost:
		return advice + `{"cost":2.5}`
	case kindBalance:
		return advice + `{"availableCredits":100}`
	}
	return advice + `{"permissions":["crm.leads.read"]}, with a flat list`
}

// warn adds a step for each of the first different permissions with a mistake.
func (t *Trial) warn(w kinds.Warning) {
	const maxSteps = 10 // for each mistake
	subject, earlier := w.Kind+" "+w.Permission, t.warned[w.Mistake]
	if len(earlier) == maxSteps || slices.Contains(earlier, subject) {
		return
	}
	t.warned[w.Mistake] = append(earlier, subject)
	k := t.set.Kind(w.Kind)
	key := "document.value"
	if k.HasItems() {
		key = "items." + w.Key
	} else if k.Query() != "" {
		key = "postgres.query"
	}
	note := k.Place(key) + ": " + w.String()
	t.steps = append(t.steps, Step{Kind: w.Kind, Step: "item " + w.Key, Note: note})
}

var errNoPlan = errors.New("the origin has no plan for this tenant, so each request is denied; " +
	"check the path, or write decisions: {plan: false} if the service has no plans")

// isMissingPlan reports whether a kind is the plan, and the origin lacks the item or its route.
func isMissingPlan(k *kinds.Kind, err error) bool {
	isMissing := errors.Is(err, cache.ErrAbsent) || mayLackRoute(err)
	return k.Name() == kindPlan && k.PerTenant() && isMissing
}
