package checker

import "github.com/tenantry/tenantry/cmd/chaos/internal/history"

// consistentUnderSaaS is [decision.consistent] for the preset saas. An operation without a cost is
// free, and an unknown user has no account.
func (d *decision) consistentUnderSaaS() bool {
	pays := !d.SkipCredits && d.CostNumber != 0
	hasBalance := d.BalanceNumber != 0
	isShort := hasBalance && !d.Covers(history.Commit{Number: d.BalanceNumber}, d.CostNumber)
	return d.Allowed == (len(d.Reasons) == 0) &&
		!d.says("operation_not_configured") &&
		(!hasBalance || !d.says("user_unknown")) &&
		d.says("balance_unknown") == (pays && !hasBalance) &&
		d.says("credits_insufficient") == (pays && isShort)
}

// checkBalance checks the balance. Under the preset saas, a free operation may leave it out, and an
// unknown user has none.
func (d *decision) checkBalance() *Violation {
	if d.SaaS && d.BalanceNumber == 0 && (d.CostNumber == 0 || d.says("user_unknown")) {
		return nil
	}
	return d.checkAmount(d.Balance, d.BalanceNumber)
}

// checkPlan checks the reason that concerns the tenant's plan.
func (d *decision) checkPlan() *Violation {
	if !d.SaaS {
		return nil
	}
	return d.checkInput(d.Plan, func(c history.Commit) bool {
		return d.says("not_in_plan") == (c.Absent || !c.Permits())
	})
}
