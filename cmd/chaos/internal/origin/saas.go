package origin

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// KindPlan is the kind whose only key is the name of the tenant.
const KindPlan = "plan"

// plans is the topic of [KindPlan].
const plans = "plans"

// SaaSKinds returns the kinds of the preset saas. The times apply to the critical ones.
func SaaSKinds(ttl, maxStale time.Duration) []history.Kind {
	kinds := Kinds(ttl, maxStale, true)
	plan := kinds[0]
	plan.Name = KindPlan
	return slices.Insert(kinds, len(kinds)-1, plan)
}

// IsSaaS reports whether the kinds come from [SaaSKinds].
func IsSaaS(kinds []history.Kind) bool {
	return slices.ContainsFunc(kinds, func(k history.Kind) bool { return k.Name == KindPlan })
}

// saasFamilies returns the families in the order of [SaaSKinds]. ACCOUNT and UNLIMITED are the
// words of [saasMeaning].
func saasFamilies() []family {
	all := families(true)
	more := strings.NewReplacer(`ROLE]`, `ROLE],"account":"ACCOUNT"`,
		`"PERMISSION"]`, `"PERMISSION"],"except":["none"]`)
	for f := range all {
		all[f].value = more.Replace(all[f].value)
		all[f].views[0].document = more.Replace(all[f].views[0].document)
	}
	plan := family{plans, plans, `"tenant":%q`, `,"permissions":["p%d","PERMISSION"]`, []view{{
		KindPlan, true, KindPlan, "", `{"tenant":%q,"permissions":["p%d","PERMISSION"]%s}`, `["p`,
	}}}
	const credits = `,"availableCredits":%d,"unlimited":UNLIMITED`
	wallet := family{balances, "credit-balance-changed", `"accountId":%q`, credits, []view{{
		"credit-balance", true, balances, "", `{"accountId":%q` + credits + `%s}`, `"availableCredits":`,
	}}}
	return append(all[:len(all)-1], plan, wallet)
}

// Account returns the account of a user. Two users share each.
func Account(user string) string {
	k, _ := strconv.Atoi(strings.TrimPrefix(user, "k"))
	return key(k / 2)
}

// saasMeaning fills in the words that only the preset saas has. Half of the roles that permit
// nothing do so by an exception.
func saasMeaning(text string, i *item, c history.Commit) string {
	if !c.Permits() && c.Number%8 == 0 {
		text = strings.Replace(text, `"PERMISSION"],"except":["none"]`, `"*"],"except":["k*"]`, 1)
	}
	text = strings.Replace(text, "ACCOUNT", Account(i.key), 1)
	return strings.Replace(text, "UNLIMITED", strconv.FormatBool(c.Unlimited()), 1)
}
