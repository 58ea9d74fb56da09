package mutations

import (
	"context"
	"encoding/json"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// mutationVariable is the environment variable that selects a mutation. All mutations are in one
// build, because a build takes longer than most runs.
const mutationVariable = "CHAOS_MUTATION"

// edit replaces a piece of a node's source. The old text occurs exactly once in the file, whose
// path is relative to the module. In the new text, OLD stands for the old one, and BROKEN is true
// if the mutation is selected.
type edit struct{ file, old, new string }

// always makes a condition true.
func always(file, condition string) edit { return edit{file, condition, "(BROKEN || OLD)"} }

// never makes a condition false.
func never(file, condition string) edit { return edit{file, condition, "(!BROKEN && (OLD))"} }

// skip leaves out a statement.
func skip(file, statement string) edit { return edit{file, statement, "if !BROKEN { OLD }"} }

// before adds statements before a text.
func before(file, text, statements string) edit {
	return edit{file, text, "if BROKEN { " + statements + " }; OLD"}
}

// swap replaces the value of an expression.
func swap(file, expression, other string) edit {
	return edit{file, expression, "mutant(BROKEN, " + other + ", OLD)"}
}

// requires changes nothing, but fails if a file no longer has a text.
func requires(file, text string) edit { return edit{file, text, "OLD"} }

// switchFile is the file that each edited package gets.
const switchFile = `package %s

import (
	"os"
	"strings"
)

var selectedMutation = os.Getenv(%q)

func mutant[T any](broken bool, wrong, right T) T {
	if broken {
		return wrong
	}
	return right
}

func mutantText(broken bool, text, old, other string) string {
	return mutant(broken, strings.Replace(text, old, other, 1), text)
}
`

// mutate returns the edited and the added source files by their paths.
func mutate(module string, all []mutation) (map[string]string, error) {
	files := make(map[string]string)
	for _, m := range all {
		for _, e := range m.edits {
			path := filepath.Join(module, e.file)
			if err := load(files, path); err != nil {
				return nil, fmt.Errorf("%s: %w", m.name, err)
			}
			if n := strings.Count(files[path], e.old); n != 1 {
				return nil, fmt.Errorf("%s: %s contains %q %d times, want once", m.name, e.file, e.old, n)
			}
			broken := fmt.Sprintf("(selectedMutation == %q)", m.name)
			text := strings.NewReplacer("BROKEN", broken, "OLD", e.old).Replace(e.new)
			files[path] = strings.Replace(files[path], e.old, text, 1)
		}
	}
	return files, nil
}

// load adds a source file unless it is there, and the switch of its package.
func load(files map[string]string, path string) error {
	if files[path] != "" {
		return nil
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	files[path] = string(data)
	if filepath.Ext(path) != ".go" {
		return nil
	}
	f, err := parser.ParseFile(token.NewFileSet(), path, data, parser.PackageClauseOnly)
	if err != nil {
		return err
	}
	files[filepath.Join(filepath.Dir(path), "selected_mutation.go")] =
		fmt.Sprintf(switchFile, f.Name, mutationVariable)
	return nil
}

// mutants builds programs that contain all mutations.
type mutants struct{ module, dir, overlay string }

// newMutants writes the edited source to a folder. The source tree must contain the working
// directory.
func newMutants(ctx context.Context, dir string) (*mutants, error) {
	module, err := goCommand(ctx, "", "list", "-m", "-f", "{{.Dir}}")
	if err != nil {
		return nil, err
	}
	files, err := mutate(module, mutations())
	if err != nil {
		return nil, err
	}
	replace := make(map[string]string)
	for path, text := range files {
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), "_", filepath.Base(path)))
		if err := os.WriteFile(replace[path], []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return nil, err
	}
	m := &mutants{module, dir, filepath.Join(dir, "overlay.json")}
	return m, os.WriteFile(m.overlay, data, 0o600)
}

// binary returns the path of the node for "", and else that of a package's tests.
func (m *mutants) binary(pkg string) string {
	return filepath.Join(m.dir, "mutant_"+strings.ReplaceAll(pkg, "/", "_"))
}

// build builds the node for "", and else the tests of a package.
func (m *mutants) build(ctx context.Context, pkg string) error {
	args := []string{"test", "-c", "-vet=off"}
	target := "./" + pkg
	if pkg == "" {
		args, target = []string{"build", "-buildvcs=false"}, "./cmd/tenantry"
	}
	// Without debug information, the linker needs half the time.
	args = append(args, "-ldflags=-s -w", "-overlay", m.overlay, "-o", m.binary(pkg), target)
	_, err := goCommand(ctx, m.module, args...)
	return err
}

// goCommand runs the go command in a folder and returns its output.
func goCommand(ctx context.Context, dir string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, "go", args...)
	c.Dir = dir
	var errs strings.Builder
	c.Stderr = &errs
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, &errs)
	}
	return strings.TrimSpace(string(out)), nil
}
