package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func TestDocsFindsWrongNames(t *testing.T) {
	t.Parallel()
	const page = `# A page
~cache.BeforeTheSection~
## Follow a thing
Good: ~cache.New~, ~cache.Tenant~, ~cache.Tenant.Apply~, ~cache.watchers.record~.
Members: ~cache.Change.Key~, ~feed.Follower.Reset~.
Not names: ~cache~, ~cache/doc.go~, ~doc.go~, ~origin.concurrency~.
Wrong: ~cache.Tenant.Aply~, ~cache.Apply~, ~cash.Tenant~, ~*cache.tenant~, ~cache.Old()~.
### A part
Only in tests: ~main.declaredNames~.
## Words
~cache.AfterTheSection~
## Follow another
~shard.Tenant.Apply~
`
	var d docs
	file := filepath.Join(repository, "page.md")
	d.walkthroughs(file, strings.ReplaceAll(page, "~", "`"), declaredNames(t))
	d.walkthroughs(file, "# A page\n", nil)
	want := []string{
		"page.md:7: no cache.Tenant.Aply in the code",
		"page.md:7: no cache.Apply in the code",
		"page.md:7: no cash.Tenant in the code",
		"page.md:7: no cache.tenant in the code",
		"page.md:7: no cache.Old in the code",
		"page.md:9: no main.declaredNames in the code",
		"page.md:13: no shard.Tenant.Apply in the code",
		`page.md:1: no heading begins with "Follow"`,
	}
	if diff := cmp.Diff(want, d.mistakes); diff != "" {
		t.Errorf("mistakes (-want +got):\n%s", diff)
	}
}

var (
	headingLine = regexp.MustCompile(`^(#{1,6}) +(.*)`)
	goName      = regexp.MustCompile("`\\*?([a-z]\\w*(?:\\.[A-Za-z]\\w*){1,2})(?:\\(\\))?`")
	fileName    = regexp.MustCompile(`\.(go|md|proto|json|yaml|txt|ts|py)$`)
)

// walkthroughs checks the Go names in the sections whose headings begin with "Follow".
func (d *docs) walkthroughs(file, text string, declared map[string]bool) {
	level := 0 // of the heading of such a section, or 0 outside
	hasSection := false
	for i, line := range strings.Split(withoutBlocks(text), "\n") {
		heading := headingLine.FindStringSubmatch(line)
		if heading != nil && len(heading[1]) <= level {
			level = 0
		}
		if heading != nil && level == 0 && strings.HasPrefix(heading[2], "Follow") {
			level = len(heading[1])
			hasSection = true
		}
		if level == 0 {
			continue
		}
		for _, m := range goName.FindAllStringSubmatch(line, -1) {
			name := m[1]
			isSetting := isVariable(config.Variable(name))
			if !declared[name] && !isSetting && !fileName.MatchString(name) {
				d.report(file, i+1, "no %s in the code", name)
			}
		}
	}
	if !hasSection {
		d.report(file, 1, `no heading begins with "Follow"`)
	}
}

// declaredNames returns the declarations outside of tests, as package.Name or package.Type.Member.
// Packages with the same name count as one.
func declaredNames(t *testing.T) map[string]bool {
	t.Helper()
	declared := make(map[string]bool)
	for _, path := range files(t, ".go") {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range namesInFile(file) {
			declared[file.Name.Name+"."+name] = true
		}
	}
	return declared
}

func namesInFile(file *ast.File) (names []string) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.FuncDecl:
			names = append(names, receiverPrefix(n)+n.Name.Name)
		case *ast.ValueSpec:
			for _, name := range n.Names {
				names = append(names, name.Name)
			}
		case *ast.TypeSpec:
			names = append(names, n.Name.Name)
			for _, member := range membersOfType(n) {
				for _, name := range member.Names {
					names = append(names, n.Name.Name+"."+name.Name)
				}
			}
		default:
			return true
		}
		return false // local names do not count
	})
	return names
}

// receiverPrefix returns "Type." for a method, and nothing for a function.
func receiverPrefix(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return ""
	}
	receiver, _, _ := strings.Cut(types.ExprString(f.Recv.List[0].Type), "[")
	return strings.TrimPrefix(receiver, "*") + "."
}

// membersOfType returns the fields of a struct, or the methods of an interface.
func membersOfType(spec *ast.TypeSpec) []*ast.Field {
	switch t := spec.Type.(type) {
	case *ast.StructType:
		return t.Fields.List
	case *ast.InterfaceType:
		return t.Methods.List
	}
	return nil
}
