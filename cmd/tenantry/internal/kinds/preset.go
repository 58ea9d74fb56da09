package kinds

import (
	_ "embed"
	"fmt"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/strictyaml"
)

//go:embed crm.yaml
var crm []byte

//go:embed crm-live.yaml
var crmLive []byte

//go:embed saas.yaml
var saas []byte

// SaaS is the name of the preset with shared wallets and plans.
const SaaS = "saas"

// builtIn follows the name of a preset's file in messages.
const builtIn = " (built in)"

// Presets returns the names of the built-in sets.
func Presets() []string { return []string{"crm", "crm-live", SaaS} }

// Preset is [Parse] for a built-in set.
func Preset(name string, o Options, layers ...Overrides) (*Set, error) {
	var base string
	var text []byte
	switch name {
	case "crm":
		return Parse("crm.yaml"+builtIn, crm, o, layers...)
	case "crm-live":
		base, text = "crm", crmLive
	case SaaS:
		base, text = "crm-live", saas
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
