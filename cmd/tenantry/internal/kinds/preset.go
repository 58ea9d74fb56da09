package kinds

import (
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

//go:embed crm.yaml
var crm []byte

//go:embed crm-live.yaml
var crmLive []byte

//go:embed crm-events.yaml
var crmEvents []byte

//go:embed saas.yaml
var saas []byte

// SaaS is the name of the preset with shared wallets and plans.
const SaaS = "saas"

// Postgres is the name of the preset with the kinds of [SaaS], each of which is off until an
// override describes it.
const Postgres = "postgres"

// builtIn follows the name of a preset's file in messages.
const builtIn = " (built in)"

// Presets returns the names of the built-in sets.
func Presets() []string { return []string{"crm", "crm-events", "crm-live", SaaS, Postgres} }

// Preset is [Parse] for a built-in set.
func Preset(name string, o Options, layers ...Overrides) (*Set, error) {
	var base string
	var text []byte
	switch name {
	case "crm":
		return Parse("crm.yaml"+builtIn, crm, o, layers...)
	case "crm-live":
		base, text = "crm", crmLive
	case "crm-events":
		base, text = "crm-live", crmEvents
	case SaaS:
		base, text = "crm-live", saas
	case Postgres:
		o.isOptIn = true
		set, err := Preset(SaaS, o, append([]Overrides{nil}, layers...)...)
		if err == nil {
			set.addBlanks("credit-config", "credit-balance")
		}
		return set, err
	default:
		return nil, fmt.Errorf("unknown preset %.70q; use %s", name, strings.Join(Presets(), " or "))
	}
	var own struct {
		Overrides Overrides `yaml:"overrides"`
	}
	if err := strictyaml.Decode(name+".yaml"+builtIn, text, &own).Err(); err != nil {
		return nil, err
	}
	return Preset(base, o, append([]Overrides{own.Overrides}, layers...)...)
}

// keepBalancesLonger gives balances with tables the ttl of the other inputs of decisions. The short
// one makes up for a service that forgets an event, and a trigger forgets none. It stays if nothing
// else ends credits that expire by the clock.
func (s *Set) keepBalancesLonger() {
	k := s.Kind("credit-balance")
	if k == nil || !k.cache.Relayed || k.HasOwnTTL() {
		return
	}
	if len(sqltext.ClockUses(k.Query())) > 0 && !k.HasTimes() {
		return
	}
	k.spec.TTL = time.Hour
	k.cache.TTL = time.Hour
	shown := strictyaml.Member(s.root, "kinds").Content[k.cache.ID]
	strictyaml.Member(shown, "ttl").SetString("1h")
}

// addBlanks gives the cache a kind without any item for each name that is off. So decisions find no
// cost and no balance by their usual rules, also in the libraries.
func (s *Set) addBlanks(names ...string) {
	for _, name := range names {
		if s.Kind(name) != nil {
			continue
		}
		spec := &kindSpec{
			Name: name, Class: cache.Reference.String(), TTL: itemsTTL, Items: make(itemsSpec),
		}
		k := cacheKind(len(s.kinds)+len(s.blanks), spec)
		k.Items, k.Definition = new(cache.Items), definition(spec, nil, &s.options)
		s.blanks = append(s.blanks, k)
	}
}
