package clienttest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// Fake holds the entries of a cluster. The zero value has none. The next call sees each change.
type Fake struct {
	entries     sync.Map // JSON by entry
	stale       atomic.Int64
	unavailable atomic.Bool
	decisions   atomic.Pointer[Decisions] // nil: the preset applies
	preset      atomic.Pointer[preset]    // nil: none
	onDecision  atomic.Value              // func(client.DecisionRecord)
	hasPlans    atomic.Bool
}

// Decisions is the section "decisions" of a node's configuration. The zero value has the defaults
// of the presets crm, crm-events, and crm-live.
type Decisions struct {
	Payer Payer
	// FreeUnpriced gives an operation without a cost the cost 0.
	FreeUnpriced bool
	// Plan requires that the tenant's plan covers the operation; see [Fake.SetPlan].
	Plan bool
}

// Payer says whose balance pays.
type Payer = decision.Payer

// The payers.
const (
	PayerUser    = decision.PayerUser
	PayerAccount = decision.PayerAccount // see [Fake.SetAccount]
	PayerTenant  = decision.PayerTenant
)

// SaaS returns the defaults of the preset saas.
func SaaS() Decisions { return Decisions{Payer: PayerAccount, FreeUnpriced: true} }

// SetDecisions sets the rules. All fields override the preset.
func (f *Fake) SetDecisions(d Decisions) { f.decisions.Store(&d) }

type preset struct {
	options      decision.Options
	detectsPlans bool // the first plan turns plans on
}

// SetPreset makes the fake decide like nodes with a kinds.preset: "crm", "crm-events", "crm-live",
// "saas", or "postgres". It panics for any other name. With "saas", all tenants need a plan. With
// "postgres", they do once one has a plan. Without a preset, the fake has the rules of "crm", plus
// unlimited balances.
func (f *Fake) SetPreset(name string) {
	var p preset
	saas := decision.Options{
		Payer: PayerAccount, FreeUnpriced: true, Exceptions: true, Unlimited: true,
	}
	switch name {
	case "crm", "crm-events", "crm-live":
		p.options.Exceptions = true
	case "saas":
		p.options = saas
		p.options.Plan = true
	case "postgres":
		p.options = saas
		p.options.Payer = PayerTenant
		p.detectsPlans = true
	default:
		panic(fmt.Sprintf("clienttest: unknown preset %q; use crm, crm-events, crm-live, saas, or "+
			"postgres", name))
	}
	f.preset.Store(&p)
}

func (f *Fake) settings() decision.Settings {
	o := decision.Options{Exceptions: true, Unlimited: true}
	if p := f.preset.Load(); p != nil {
		o = p.options
		o.Plan = o.Plan || (p.detectsPlans && f.hasPlans.Load())
	}
	if d := f.decisions.Load(); d != nil {
		o.Payer = d.Payer
		o.FreeUnpriced = d.FreeUnpriced
		o.Plan = d.Plan
	}
	return decision.Settings{Active: []string{"active"}, Options: o}
}

type entry struct{ tenant, kind, key string }

// Client returns a client of the fake. It need not be closed.
func (f *Fake) Client() *client.Client {
	mux := http.NewServeMux()
	mux.Handle(tenantryv1connect.NewCacheServiceHandler(service{fake: f}))
	mux.Handle(tenantryv1connect.NewEntitlementServiceHandler(service{fake: f}))
	mux.Handle(tenantryv1connect.NewDecisionServiceHandler(service{fake: f}))
	c, _ := client.New(client.Config{
		Nodes: []string{"http://fake"}, Transport: transport{mux}, OnDecision: f.record,
	})
	return c
}

// SetOnDecision sets [client.Config.OnDecision] for all clients of the fake. Each record is local.
func (f *Fake) SetOnDecision(onDecision func(client.DecisionRecord)) {
	f.onDecision.Store(onDecision)
}

func (f *Fake) record(r client.DecisionRecord) {
	if onDecision, _ := f.onDecision.Load().(func(client.DecisionRecord)); onDecision != nil {
		r.Local = true
		onDecision(r)
	}
}

// Set sets an entry to the JSON encoding of a value. It panics if there is no such encoding.
func (f *Fake) Set(tenant, kind, key string, value any) {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic("clienttest: " + err.Error())
	}
	f.entries.Store(entry{tenant, kind, key}, encoded)
	if kind == decision.KindPlan {
		f.hasPlans.Store(true)
	}
}

// Delete removes an entry.
func (f *Fake) Delete(tenant, kind, key string) { f.entries.Delete(entry{tenant, kind, key}) }

// SetUser sets the status and the roles of a user. Only the status "active" may run operations.
func (f *Fake) SetUser(tenant, user, status string, roles ...string) {
	f.Set(tenant, decision.KindUserStatus, user,
		map[string]any{"status": status, "roles": append([]string{}, roles...)})
}

// SetAccount sets the account of a user. Call it after [Fake.SetUser], which removes it.
func (f *Fake) SetAccount(tenant, user, account string) {
	f.setMember(entry{tenant, decision.KindUserStatus, user}, "account", account)
}

// SetExceptions sets the exceptions of a role. Call it after [Fake.SetRole], which removes them.
func (f *Fake) SetExceptions(tenant, role string, except ...string) {
	f.setMember(entry{tenant, decision.KindRole, role}, "except", except)
}

// SetPlan sets the permissions of a tenant's plan. It counts with [Decisions.Plan], or with the
// presets saas and postgres.
func (f *Fake) SetPlan(tenant string, permissions ...string) {
	f.Set(tenant, decision.KindPlan, tenant,
		map[string]any{"permissions": append([]string{}, permissions...)})
}

// SetPlanExceptions sets a plan's exceptions. Call it after [Fake.SetPlan], which removes them.
func (f *Fake) SetPlanExceptions(tenant string, except ...string) {
	f.setMember(entry{tenant, decision.KindPlan, tenant}, "except", except)
}

// SetUnlimited gives a payer a balance that covers any cost, until [Fake.SetBalance].
func (f *Fake) SetUnlimited(tenant, payer string) {
	f.Set(tenant, decision.KindCreditBalance, payer,
		map[string]any{"availableCredits": 0, "unlimited": true})
}

// setMember sets a member of an entry. It panics unless the entry is a JSON object.
func (f *Fake) setMember(e entry, name string, value any) {
	old, _ := f.entries.Load(e)
	text, _ := old.([]byte)
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil || members == nil {
		panic("clienttest: set the " + e.kind + " " + e.key + " first")
	}
	members[name], _ = json.Marshal(value) // strings always marshal
	f.Set(e.tenant, e.kind, e.key, members)
}

// SetRole sets the permissions of a role.
func (f *Fake) SetRole(tenant, role string, permissions ...string) {
	f.Set(tenant, decision.KindRole, role,
		map[string]any{"permissions": append([]string{}, permissions...)})
}

// SetCost sets the cost of an operation to a decimal number, such as "2.5".
func (f *Fake) SetCost(tenant, operation, cost string) {
	f.Set(tenant, decision.KindCreditConfig, operation, map[string]any{"cost": json.Number(cost)})
}

// SetBalance sets the credits of a payer, by default a user, to a decimal number.
func (f *Fake) SetBalance(tenant, user, credits string) {
	f.Set(tenant, decision.KindCreditBalance, user,
		map[string]any{"availableCredits": json.Number(credits)})
}

// SetStale makes all answers STALE with an age, and current ones unavailable. 0 makes them FRESH
// again.
func (f *Fake) SetStale(age time.Duration) { f.stale.Store(int64(age)) }

// SetUnavailable sets whether all reads and decisions return a [*client.UnavailableError].
func (f *Fake) SetUnavailable(unavailable bool) { f.unavailable.Store(unavailable) }

type transport struct{ http.Handler }

func (t transport) RoundTrip(req *http.Request) (*http.Response, error) {
	defer req.Body.Close()
	w := httptest.NewRecorder()
	t.ServeHTTP(w, req)
	return w.Result(), nil
}
