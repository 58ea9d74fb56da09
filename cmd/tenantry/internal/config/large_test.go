package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// The time for an item must not grow with their number.
func BenchmarkItems(b *testing.B) {
	const (
		block = "kinds:\n preset: saas\n overrides:\n  credit-config:\n   items:\n%s"
		json  = `{"kinds":{"preset":"saas","overrides":{"credit-config":{"items":{%s"a":null}}}}}`
	)
	for _, form := range []struct{ name, file, item string }{
		{"block", block, "    op%d: {creditCost: 1}\n"},
		{"json", json, `"op%d":{"creditCost":1},`},
		{"notes", block, "    op%d: {creditCost: 1, a: 1}\n"},
		{"invalid values", block, "    op%d: {creditCost: x}\n"},
		{"invalid documents", block, "    op%d: 1\n"},
		{"invalid key", strings.Replace(block, "items", "item", 1), "    op%d: {creditCost: 1}\n"},
	} {
		for _, n := range []int{2500, 25000} {
			var items strings.Builder
			for i := range n {
				fmt.Fprintf(&items, form.item, i)
			}
			data := fmt.Appendf(nil, form.file, &items)
			b.Run(fmt.Sprint(form.name, "/", n), func(b *testing.B) {
				for b.Loop() {
					_, err := config.Options{}.Parse("tenantry.yaml", data, nil)
					if (err != nil) != strings.HasPrefix(form.name, "invalid") {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/item")
			})
		}
	}
}
