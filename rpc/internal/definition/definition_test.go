package definition

import (
	"reflect"
	"testing"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/shard"
)

// With other hashes, the nodes of two releases would refuse each other during an upgrade.
func TestHashesAreStable(t *testing.T) {
	for _, active := range [][]string{{"active", "trial"}, {"Trial", "active", "ACTIVE"}} {
		s := FromKinds(map[string]uint64{"role": 10, "user": 20})
		s = s.withSettings(decision.Settings{Active: active})
		got := [...]Hash{s.Kinds(), s.Kinds("user", "role", "user"), s.Decisions(), s.Kind("plan")}
		want := [...]Hash{0x9f9d14d323695869, 0x9f9d14d323695869, 0xc8da81e0a902ee7e, 1}
		if got != want {
			t.Errorf("got %#x, want %#x", got, want)
		}
	}
}

func TestDecisionsCoverEachSettingAndOnlyTheirKinds(t *testing.T) {
	var (
		kinds    shard.Definitions
		settings decision.Settings
		last     Hash
	)
	source := NewSource(func() shard.Definitions { return kinds },
		func() decision.Settings { return settings })
	check := func(name string, wantChange bool) {
		hash := source.Current().Decisions()
		if (hash != last) != wantChange {
			t.Errorf("%s: the hash went from %x to %x", name, last, hash)
		}
		last = hash
	}
	kinds = shard.NewDefinitions([]*cache.Kind{{Name: "role", Definition: 10}})
	check("told", true)
	kinds = shard.NewDefinitions([]*cache.Kind{{Name: "role", Definition: 11}})
	check("an input", true)
	kinds = shard.NewDefinitions([]*cache.Kind{{Name: "role", Definition: 11}, {Name: "user"}})
	check("another kind", false)
	settings.Active = []string{"trial"}
	check("statuses", true)
	for field, value := range reflect.ValueOf(&settings.Options).Elem().Fields() {
		if value.Kind() == reflect.Bool {
			value.SetBool(true)
		} else {
			value.SetUint(1)
		}
		check(field.Name, true)
	}
}
