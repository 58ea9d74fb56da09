package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
	"github.com/tenantry/tenantry/rpc"
)

// Decisions adapts the rules of decisions to a business.
type Decisions struct {
	Payer     string `yaml:"payer" default:"varies" oneof:"user|account|tenant" doc:"key of the paying balance: user, account (from the user's status), or tenant; default with the preset saas: account, with postgres: tenant"`
	Unpriced  string `yaml:"unpriced" default:"varies" oneof:"deny|free" doc:"an operation without a cost: deny or free; default with saas and postgres: free"`
	Plan      bool   `yaml:"plan" default:"varies" doc:"the tenant's plan (its entitlements) must cover the operation; default with a kind plan, as in saas: true"`
	Unlimited bool   `yaml:"unlimited" default:"varies" doc:"a balance marked unlimited covers any cost; default with saas, postgres, or a payer other than user: true"`
	ConfirmNo bool   `yaml:"confirm_no" default:"varies" doc:"look for newer data before each denial, so a new permission counts at once; default with postgres: true"`
}

// The kinds and values that the section decisions depends on.
const (
	kindStatus, kindRole     = "user-status", "role"
	kindBalance, kindPlan    = "credit-balance", "plan"
	payerUser, payerAccount  = "user", "account"
	kindCost                 = "credit-config"
	payerTenant              = "tenant"
	unpricedDeny, unpricedOK = "deny", "free"
)

func defaultDecisions() Decisions { return Decisions{Payer: payerUser, Unpriced: unpricedDeny} }

func (c *Kinds) isPostgres() bool { return c.File == "" && c.Preset == kinds.Postgres }

// isSaaS includes the preset that builds on saas.
func (c *Kinds) isSaaS() bool { return c.isPostgres() || (c.File == "" && c.Preset == kinds.SaaS) }

// deriveDefaults sets the defaults that depend on the preset and the payer.
func (c *Config) deriveDefaults(r *strictyaml.Report) {
	isSaaS := c.Kinds.isSaaS()
	if isSaaS && !r.Given("decisions.payer") {
		c.Decisions.Payer = payerAccount
	}
	if c.Kinds.isPostgres() {
		c.derivePostgresDefaults(r)
	}
	if isSaaS && !r.Given("decisions.unpriced") {
		c.Decisions.Unpriced = unpricedOK
	}
	if isSaaS && !r.Given("origin.max_outage") {
		c.Origin.MaxOutage = time.Hour
	}
	if !r.Given("decisions.unlimited") {
		c.Decisions.Unlimited = isSaaS || c.Decisions.Payer != payerUser
	}
}

func (c *Config) derivePostgresDefaults(r *strictyaml.Report) {
	if !r.Given("decisions.payer") {
		c.Decisions.Payer = payerTenant
	}
	if !r.Given("decisions.confirm_no") {
		c.Decisions.ConfirmNo = true
	}
	if !r.Given("origin.postgres.poll") {
		c.Origin.Postgres.Poll = outbox.RelaxedPoll
	}
	if !r.Given("origin.postgres.relaxed_proofs") {
		c.Origin.Postgres.RelaxedProofs = !r.Given("origin.postgres.poll")
	}
}

// derivePlan enforces plans if the kinds have them. Outside of the presets, a kind of that name may
// be something else, such as a price list.
func (c *Config) derivePlan(r *strictyaml.Report, set *kinds.Set) {
	plan := set.Kind(kindPlan)
	if plan == nil || r.Given("decisions.plan") {
		return
	}
	isWholeRow := plan.Query() != "" && plan.MayHaveMember("permissions")
	hasPermissions := isWholeRow || plan.NamesMember("permissions")
	c.Decisions.Plan = c.Kinds.isSaaS() || (plan.PerTenant() && hasPermissions)
}

// DecisionOptions returns the options of the rules for the kinds of this configuration.
func (c *Config) DecisionOptions(set *kinds.Set) rpc.DecisionOptions {
	d := &c.Decisions
	o := rpc.DecisionOptions{
		FreeUnpriced: d.Unpriced == unpricedOK, Plan: d.Plan, Unlimited: d.Unlimited,
		Exceptions: set.Kind(kindRole) != nil,
	}
	switch d.Payer {
	case payerAccount:
		o.Payer = rpc.PayerAccount
	case payerTenant:
		o.Payer = rpc.PayerTenant
	}
	return o
}

// FoldKey returns a key in the spelling of its kind. A key that is the name of a tenant has the
// spelling of tenants, because libraries send it as their caller wrote it.
func (c *Config) FoldKey(set *kinds.Set, kind, key string) string {
	if c.Tenants.Case.Folds() {
		k := set.Kind(kind)
		isWallet := kind == kindBalance && c.Decisions.Payer == payerTenant
		if isWallet || (k != nil && k.PerTenant()) {
			key = c.Tenants.Case.Fold(key)
		}
	}
	return set.FoldKey(kind, key)
}

// Rules states the rules of decisions in one line.
func (c *Config) Rules(set *kinds.Set) string {
	o := c.DecisionOptions(set)
	onOff := map[bool]string{true: "on", false: "off"}
	status := "status missing"
	if set.Kind(kindStatus) != nil {
		status = "status " + strings.Join(c.Kinds.ActiveStatuses, " or ")
	}
	roles := "roles missing"
	if set.Kind(kindRole) != nil {
		roles = "roles on"
	}
	costs := set.Kind(kindCost)
	var payer string
	switch {
	case costs == nil, o.FreeUnpriced && costs.HasItems() && len(costs.Cache().Items.Values) == 0:
		payer = "nobody pays"
	case o.FreeUnpriced:
		payer = c.Decisions.Payer + " pays (unpriced is free)"
	default:
		payer = c.Decisions.Payer + " pays (unpriced is denied)"
	}
	return fmt.Sprintf("%s, %s, exceptions %s, plan %s, %s", status, roles, onOff[o.Exceptions],
		onOff[o.Plan], payer)
}

// PresetDecisions returns the section decisions that kinds.file needs to decide like the preset.
// It is empty if the preset changes no default.
func (c *Config) PresetDecisions() string {
	if !c.Kinds.isSaaS() {
		return ""
	}
	d := &c.Decisions
	return fmt.Sprintf("decisions: {payer: %s, unpriced: %s, plan: %t, unlimited: %t, confirm_no: %t}",
		d.Payer, d.Unpriced, d.Plan, d.Unlimited, d.ConfirmNo)
}

// DecisionWarnings names the data that decisions do not read, or lack.
func (c *Config) DecisionWarnings(set *kinds.Set) []string {
	all := misspelledInputs(set)
	lacks := func(missing, beside string) bool {
		return c.Kinds.isPostgres() && set.Kind(missing) == nil && set.Kind(beside) != nil
	}
	if lacks(kindRole, kindStatus) {
		all = append(all, "no kind role says what users may do; give it items or a query")
	}
	if lacks(kindBalance, kindCost) {
		all = append(all, "credit-config has costs, but no credit-balance pays them, so each operation "+
			"with a cost is denied; describe credit-balance")
	}
	if lacks(kindCost, kindBalance) && !c.Kinds.Overrides.Disables(kindCost) {
		all = append(all, "credit-balance has credits, but no credit-config has costs, so each "+
			"operation is free; describe credit-config, or write credit-config: {enabled: false}")
	}
	balance := set.Kind(kindBalance)
	if balance != nil && balance.NamesMember("unlimited") && !c.Decisions.Unlimited {
		all = append(all, "credit-balance has the field unlimited, but decisions ignore it; "+
			"set decisions.unlimited to let such a balance cover any cost")
	}
	return all
}

// misspelledInputs warns of each kind whose name is a typo of a missing input.
func misspelledInputs(set *kinds.Set) (all []string) {
	for _, input := range kinds.Inputs() {
		for _, k := range set.Kinds() {
			if set.Kind(input) == nil && kinds.IsTypo(k.Name(), input) {
				all = append(all, fmt.Sprintf("decisions ignore the kind %s; if it is meant for them, name "+
					"it %s", k.Name(), input))
			}
		}
	}
	return all
}

// decisions reports settings that the kinds have no data for.
func (k checker) decisions(c *Decisions, set *kinds.Set) {
	status, balance, plan := set.Kind(kindStatus), set.Kind(kindBalance), set.Kind(kindPlan)
	needsAccount := c.Payer == payerAccount && (balance != nil || k.r.Given("decisions.payer"))
	if needsAccount && (status == nil || !status.MayHaveMember("account")) {
		k.add("decisions.payer", "is account, but no kind user-status has the field account; "+
			"use the preset saas, add account to that kind's values, or choose another payer")
	}
	if c.Plan && (plan == nil || !plan.MayHaveMember("permissions")) {
		k.add("decisions.plan", "is true, but there is no kind plan with the field permissions; "+
			"add that kind, use the preset saas, or write false")
	}
}

// costs rejects a configuration that would deny every operation.
func (k checker) costs(c *Config, set *kinds.Set) {
	if c.Kinds.isPostgres() && c.Decisions.Unpriced == unpricedDeny && set.Kind(kindCost) == nil {
		k.add("decisions.unpriced", "is deny, but no operation has a cost; describe credit-config, or "+
			"remove this")
	}
}
