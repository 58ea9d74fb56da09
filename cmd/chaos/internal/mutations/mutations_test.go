package mutations

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestMutationsApply checks that the source still contains the text that each mutation replaces,
// and that it compiles with all of them. If it fails after a change of the product, adapt the
// mutation: name the code that keeps the rule now.
func TestMutationsApply(t *testing.T) {
	source, err := newMutants(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"build", "-overlay", source.overlay}
	for _, m := range mutations() {
		for _, e := range m.edits {
			if path.Ext(e.file) == ".go" {
				args = append(args, "./"+path.Dir(e.file))
			}
		}
	}
	if _, err := goCommand(t.Context(), source.module, args...); err != nil {
		t.Error(err)
	}
}

func TestMutationsNameExistingTests(t *testing.T) {
	for _, m := range mutations() {
		test, ok := m.by.(unitTest)
		if !ok {
			continue
		}
		files, _ := filepath.Glob(filepath.Join("../../../..", test.pkg, "*_test.go"))
		if !slices.ContainsFunc(files, func(file string) bool {
			data, _ := os.ReadFile(file)
			return strings.Contains(string(data), "func "+test.name+"(")
		}) {
			t.Errorf("%s: %s has no %s", m.name, test.pkg, test.name)
		}
	}
}
