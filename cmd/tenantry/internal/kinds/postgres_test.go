package kinds_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

func TestNullTenant(t *testing.T) {
	const file = `kinds:
  - name: a
    class: critical
    ttl: 1h
    postgres:
      query: select team as tenant, id as key from roles
      tables:
        roles: {tenant: changed.team}
`
	const released = 0x4e04e6a7bb099596 // the definition in 0.8.0
	for more, want := range map[string]bool{
		"": false, ", null_tenant: none": false, ", null_tenant: all": true, ", null_tenant: ALL": true,
	} {
		k := parse(t, edited(t, file, "changed.team", "changed.team"+more)).Kind("a")
		if got := k.Tables()[0].NullIsAll; got != want {
			t.Errorf("%q: NullIsAll is %t", more, got)
		}
		if got := k.Cache().Definition; (got != released) != want {
			t.Errorf("%q: the definition is %#x", more, got)
		}
	}
}

func TestTTLOfBalances(t *testing.T) {
	const (
		query  = `query: 'select id as tenant, id as key, credits as "availableCredits" from orgs`
		tables = "', tables: {orgs: {tenant: changed.id}}}"
	)
	for name, c := range map[string]struct {
		preset, rest string
		want         time.Duration
	}{
		"with tables":           {kinds.Postgres, tables, time.Hour},
		"without tables":        {kinds.Postgres, "'}, topics: [{name: balances}]", 5 * time.Minute},
		"an explicit ttl":       {kinds.Postgres, tables + ", ttl: 5m", 5 * time.Minute},
		"a clock without times": {kinds.Postgres, " where ends > now()" + tables, 5 * time.Minute},
		"another preset":        {kinds.SaaS, tables, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			layer, err := overrides("{credit-balance: {postgres: {" + query + c.rest + "}}")
			if err != nil {
				t.Fatal(err)
			}
			s, err := kinds.Preset(c.preset, kinds.Options{Aliases: true}, layer)
			if err != nil {
				t.Fatal(err)
			}
			var text bytes.Buffer
			if err := s.Show(&text); err != nil {
				t.Fatal(err)
			}
			shown, err := kinds.Parse("shown.yaml", text.Bytes(), kinds.Options{})
			if err != nil {
				t.Fatal(err)
			}
			for _, set := range []*kinds.Set{s, shown} {
				if got := set.Kind("credit-balance").Cache().TTL; got != c.want {
					t.Errorf("got %v, want %v", got, c.want)
				}
			}
		})
	}
}
