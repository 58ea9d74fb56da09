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

// Presets returns the names of the built-in sets.
func Presets() []string { return []string{"crm", "crm-live"} }

// Preset is [Parse] for a built-in set.
func Preset(name string, o Options, layers ...Overrides) (*Set, error) {
	switch name {
	case "crm":
		return Parse("crm.yaml (built in)", crm, o, layers...)
	case "crm-live":
		var live struct {
			Overrides Overrides `yaml:"overrides"`
		}
		if err := strictyaml.Decode("crm-live.yaml (built in)", crmLive, &live).Err(); err != nil {
			return nil, err
		}
		return Preset("crm", o, append([]Overrides{live.Overrides}, layers...)...)
	}
	return nil, fmt.Errorf("unknown preset %.70q; use %s", name, strings.Join(Presets(), " or "))
}
