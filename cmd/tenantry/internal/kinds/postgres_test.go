package kinds_test

import "testing"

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
	const released = 0x4e04e6a7bb099596 // the definition in 0.4.0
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
