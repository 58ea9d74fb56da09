package node_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/client/clienttest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// fakeItems tell each rule of a preset from its alternatives.
const fakeItems = `
  overrides:
    role: {items: {editor: {permissions: ["docs.*"], except: [docs.delete]}}}
    user-status:
      items:
        ann: {status: active, roles: [editor], account: org}
        bob: {status: active, roles: [editor]}
    credit-config: {items: {docs.print: {creditCost: 2}}}
    credit-balance:
      items:
        ann: {availableCredits: 0, unlimited: true}
        org: {availableCredits: 0, unlimited: true}
        acme: {availableCredits: 3}
`

func newFake(preset string) *clienttest.Fake {
	fake := new(clienttest.Fake)
	fake.SetPreset(preset)
	fake.SetRole("acme", "editor", "docs.*")
	fake.SetExceptions("acme", "editor", "docs.delete")
	fake.SetUser("acme", "ann", "active", "editor")
	fake.SetAccount("acme", "ann", "org")
	fake.SetUser("acme", "bob", "active", "editor")
	fake.SetCost("acme", "docs.print", "2")
	fake.SetUnlimited("acme", "ann")
	fake.SetUnlimited("acme", "org")
	fake.SetBalance("acme", "acme", "3")
	return fake
}

func TestFakeDecidesLikeANode(t *testing.T) {
	saasOnly := strings.NewReplacer(", account: org", "", ", unlimited: true", "")
	for _, preset := range kinds.Presets() {
		items := fakeItems
		if strings.HasPrefix(preset, "crm") { // a file must not have members that its kinds ignore
			items = saasOnly.Replace(items)
		}
		if preset == kinds.SaaS { // the tenant has no plan
			items += "    plan: {items: {}}\n"
		}
		t.Run(preset, func(t *testing.T) { compareFake(t, newFake(preset), preset+items) })
	}
	for _, preset := range []string{kinds.SaaS, kinds.Postgres} {
		t.Run(preset+" with a plan", func(t *testing.T) {
			fake := newFake(preset)
			fake.SetPlan("acme", "docs.print")
			compareFake(t, fake, preset+fakeItems+"    plan: {items: {acme: {permissions: [docs.print]}}}")
		})
	}
}

func compareFake(t *testing.T, fake *clienttest.Fake, presetAndItems string) {
	t.Helper()
	file, err := config.Options{}.Parse("c.yaml", []byte("kinds:\n  preset: "+presetAndItems), nil)
	if err != nil {
		t.Fatal(err)
	}
	s := newStack(t, redistest.Start(t), patient, func(cfg *config.Config) {
		cfg.Kinds = file.Kinds
		cfg.Decisions = file.Decisions
	})
	s.until("the node is ready", s.ready)
	atNode := newClient(t, "http://"+s.node.RPC())
	operations := []string{"docs.write", "docs.print", "docs.delete", "other"}
	ignore := cmpopts.IgnoreFields(client.Authorization{}, "Freshness")
	for _, user := range []string{"ann", "bob", "eve"} {
		want, err := atNode.AuthorizeMany(t.Context(), "acme", operations, user)
		if err != nil {
			t.Fatal(err)
		}
		got, err := fake.Client().AuthorizeMany(t.Context(), "acme", operations, user)
		if diff := cmp.Diff(want, got, ignore); diff != "" {
			t.Errorf("%s: error %v: %s", user, err, diff)
		}
	}
}
