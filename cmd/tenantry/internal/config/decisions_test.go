package config_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc"
)

func TestDecisionOptions(t *testing.T) {
	const wholeRoles = "kinds: {overrides: {role: {event: {sets: null, value: null}, " +
		"document: {value: null}}}}\n"
	for _, test := range []struct {
		file      string
		want      rpc.DecisionOptions
		maxOutage time.Duration
	}{
		{"{}", rpc.DecisionOptions{Exceptions: true}, 0},
		{wholeRoles, rpc.DecisionOptions{Exceptions: true}, 0},
		{wholeRoles + "decisions: {unpriced: free}",
			rpc.DecisionOptions{FreeUnpriced: true, Exceptions: true}, 0},
		{"kinds: {preset: saas}", rpc.DecisionOptions{
			Payer: rpc.PayerAccount, FreeUnpriced: true, Exceptions: true, Unlimited: true, Plan: true,
		}, time.Hour},
		{"kinds: {preset: saas}\norigin: {max_outage: 0s}\n" +
			"decisions: {payer: user, unpriced: deny, plan: true, unlimited: false}",
			rpc.DecisionOptions{Plan: true, Exceptions: true}, 0},
	} {
		c, err := config.Options{}.Parse("c.yaml", []byte(test.file), nil)
		if err != nil {
			t.Fatal(err)
		}
		set, err := c.Kinds.Set()
		if err != nil {
			t.Fatal(err)
		}
		if got := c.DecisionOptions(set); got != test.want || c.Origin.MaxOutage != test.maxOutage {
			t.Errorf("%s: got %+v, max_outage %v", test.file, got, c.Origin.MaxOutage)
		}
	}
}

func TestPlansCountWithoutASetting(t *testing.T) {
	own := func(keys string) string {
		return "kinds: {overrides: {plan: {class: reference, ttl: 1m, " + keys + "}}}"
	}
	const (
		ofTenant    = `per_tenant: true, origin: {one: "/{tenant}/plan"}`
		permissions = ", document: {value: {permissions: doc.features}}"
	)
	for _, test := range []struct {
		name, file string
		want       bool
	}{
		{"saas", "kinds: {preset: saas}", true},
		{"an explicit false", "{kinds: {preset: saas}, decisions: {plan: false}}", false},
		{"a disabled kind", "kinds: {preset: saas, overrides: {plan: {enabled: false}}}", false},
		{"a kind of the user", own(ofTenant + permissions), true},
		{"a kind without permissions", own(ofTenant), false},
		{"a price list", own(`origin: {one: "/{tenant}/plans/{key}"}` + permissions), false},
	} {
		t.Run(test.name, func(t *testing.T) {
			c, err := config.Options{}.Parse("c.yaml", []byte(test.file), nil)
			if err != nil {
				t.Fatal(err)
			}
			if c.Decisions.Plan != test.want {
				t.Errorf("decisions.plan is %t", c.Decisions.Plan)
			}
		})
	}
}

func TestDecisionsNeedTheirKinds(t *testing.T) {
	for file, want := range map[string]string{
		"decisions: {payer: account}": "c.yaml:1: decisions.payer: is account, but no kind",
		"decisions: {plan: true}":     "c.yaml:1: decisions.plan: is true, but there is no kind plan",
	} {
		_, err := config.Options{}.Parse("c.yaml", []byte(file), nil)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", file, err)
		}
	}
}
