package config

import (
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
	"github.com/tenantry/tenantry/rpc"
)

// Decisions adapts the rules of decisions to a business.
type Decisions struct {
	Payer     string `yaml:"payer" oneof:"user|account|tenant" doc:"key of the paying balance: user, account (from the user's status), or tenant; default with the preset saas: account, with postgres: tenant"`
	Unpriced  string `yaml:"unpriced" oneof:"deny|free" doc:"an operation without a cost: deny or free; default with saas and postgres: free"`
	Plan      bool   `yaml:"plan" doc:"the tenant's plan must cover the operation; default with postgres and a kind plan: true"`
	Unlimited bool   `yaml:"unlimited" doc:"a balance marked unlimited covers any cost; default with saas, postgres, or a payer other than user: true"`
	ConfirmNo bool   `yaml:"confirm_no" doc:"look for newer data before each no, so a new right counts at once; default with postgres: true"`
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
	if !r.Given("decisions.plan") {
		c.Decisions.Plan = c.Kinds.Overrides.Enables(kindPlan)
	}
}

// DecisionOptions returns the options of the rules for the kinds of this configuration.
//
// The exceptions of a role count if its kind names them. In whole documents they count only if the
// configuration asks for anything of the newer rules, because the member may have another meaning.
func (c *Config) DecisionOptions(set *kinds.Set) rpc.DecisionOptions {
	d := &c.Decisions
	o := rpc.DecisionOptions{
		FreeUnpriced: d.Unpriced == unpricedOK, Plan: d.Plan, Unlimited: d.Unlimited,
	}
	switch d.Payer {
	case payerAccount:
		o.Payer = rpc.PayerAccount
	case payerTenant:
		o.Payer = rpc.PayerTenant
	}
	if role := set.Kind(kindRole); role != nil {
		isNew := c.Kinds.isSaaS() || o != (rpc.DecisionOptions{})
		o.Exceptions = role.NamesMember("except") || (isNew && role.MayHaveMember("except"))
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

// DecisionWarnings names the data that decisions do not read, or lack.
func (c *Config) DecisionWarnings(set *kinds.Set) []string {
	if c.Kinds.isPostgres() && set.Kind(kindStatus) != nil && set.Kind(kindRole) == nil {
		return []string{"no kind role says what users may do; give it items or a query"}
	}
	balance := set.Kind(kindBalance)
	if c.Kinds.isPostgres() && balance == nil && set.Kind(kindCost) != nil {
		return []string{"credit-config has costs, but no credit-balance pays them, so each operation " +
			"with a cost gets a no; describe credit-balance"}
	}
	if c.Decisions.Unlimited || balance == nil || !balance.NamesMember("unlimited") {
		return nil
	}
	return []string{"credit-balance has the member unlimited, but decisions ignore it; " +
		"set decisions.unlimited to let such a balance cover any cost"}
}

// decisions reports settings that the kinds have no data for.
func (k checker) decisions(c *Decisions, set *kinds.Set) {
	status, balance, plan := set.Kind(kindStatus), set.Kind(kindBalance), set.Kind(kindPlan)
	needsAccount := c.Payer == payerAccount && (balance != nil || k.r.Given("decisions.payer"))
	if needsAccount && (status == nil || !status.MayHaveMember("account")) {
		k.add("decisions.payer", "is account, but no kind user-status has the member account; "+
			"use the preset saas, add account to that kind's values, or choose another payer")
	}
	if c.Plan && (plan == nil || !plan.MayHaveMember("permissions")) {
		k.add("decisions.plan", "is true, but there is no kind plan with the member permissions; "+
			"use the preset saas, or add that kind")
	}
}

// costs rejects a configuration that would deny every operation.
func (k checker) costs(c *Config, set *kinds.Set) {
	if c.Kinds.isPostgres() && c.Decisions.Unpriced == unpricedDeny && set.Kind(kindCost) == nil {
		k.add("decisions.unpriced", "is deny, but no operation has a cost; describe credit-config, or "+
			"remove this")
	}
}
