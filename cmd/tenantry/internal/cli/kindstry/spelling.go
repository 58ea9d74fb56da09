package kindstry

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"unicode"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// Nodes pass the events of acme on to ACME. They cannot guess that the origin's own spelling is
// Acme, so this file asks the origin for an item in the other letter case.

// trySpellings looks for a name with capitals that the origin also takes in another letter case.
func (t *Trial) trySpellings(ctx context.Context, k *kinds.Kind, key string, value []byte) {
	if k.Query() != "" || k.Cache().Class == cache.OnDemand { // nodes compare a row's names exactly
		return
	}
	isSameItem := func(tenant, key string) bool {
		if k.PerTenant() {
			key = tenant
		}
		doc, err := t.reader.Get(ctx, tenant, k.Cache(), key, "")
		return err == nil && bytes.Equal(doc.Value, value)
	}

	if !t.hasTriedTenantCase && !t.cfg.Tenants.Case.Folds() && mayHaveCapitals(t.tenant) {
		t.hasTriedTenantCase = true
		// An item that all tenants share says nothing about the spelling of one.
		if isSameItem(swapCase(t.tenant), key) && !isSameItem("not-"+t.tenant, key) {
			t.addSpelling(k, t.tenant, "set tenants.case to the letter case of your channels")
		}
	}

	if k.PerTenant() || k.KeyCase().Folds() || k.Cache().ListOnly || !hasCapitals(key) {
		return
	}
	if isSameItem(t.tenant, swapCase(key)) {
		t.addSpelling(k, key, "set key_case of the kind")
	}
}

// addSpelling reports a name that the origin takes in both cases. If it has no capitals, only the
// names of other tenants can be a problem.
func (t *Trial) addSpelling(k *kinds.Kind, name, cure string) {
	other := swapCase(name)
	step := Step{Kind: k.Name(), Step: "spelling " + other, Came: "the same item as for " + name}
	if hasCapitals(name) {
		step.Problem = fmt.Sprintf("the origin takes %s for %s, so a caller could get a copy that no "+
			"event reaches; %s", other, name, cure)
	} else {
		step.Note = "the origin ignores letter case; if the name of any tenant has capitals, " + cure
	}
	t.steps = append(t.steps, step)
}

func hasCapitals(name string) bool { return strings.ContainsFunc(name, unicode.IsUpper) }

// mayHaveCapitals reports whether names like this one may have capitals. Numbers and lowercase
// UUIDs never do.
func mayHaveCapitals(name string) bool {
	isGenerated := strings.ContainsAny(name, "0123456789") &&
		strings.Trim(name, "0123456789abcdef-") == ""
	return !isGenerated && swapCase(name) != name
}

func swapCase(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsUpper(r) {
			return unicode.ToLower(r)
		}
		return unicode.ToUpper(r)
	}, name)
}
