package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestRunbookHasEachReadyzMessage compares the texts in the source with the runbook, both ways.
func TestRunbookHasEachReadyzMessage(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(readFile(t, "docs/runbook.md"), "\n## Messages of /readyz\n")
	section, _, _ = strings.Cut(section, "\n## ")
	messages := readyzMessages(t)
	missing := slices.Clone(messages)
	for _, cell := range regexp.MustCompile(`(?m)^\|[^|]*`).FindAllString(section, -1) {
		for _, quote := range span.FindAllStringSubmatch(cell, -1) {
			pattern := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(quote[1]), "…", `\S+`))
			if !slices.ContainsFunc(messages, pattern.MatchString) {
				t.Errorf("/readyz has no message %q", quote[1])
			}
			missing = slices.DeleteFunc(missing, pattern.MatchString)
		}
	}
	for _, text := range missing {
		t.Errorf("docs/runbook.md has no row for %q", text)
	}
}

// readyzMessages returns the texts that a node's Readiness can reach, with their placeholders.
func readyzMessages(t *testing.T) []string {
	s := messageSearch{declared: make(map[string][]ast.Node)}
	for _, folder := range []string{
		"internal/node", "internal/postgres/outbox", repository + "/shard",
	} {
		s.parse(t, folder+"/*.go")
	}
	s.follow("Readiness")
	for _, call := range s.stores {
		ast.Inspect(call, s.visit)
	}
	// These texts take ways that the search does not follow, as within an error.
	for files, names := range map[string]string{
		"internal/node/readable.go":            "cannotRead compareQueries",
		"internal/node/origincheck.go":         "awaitMembers",
		"internal/kinds/stamp.go":              "CheckStamp",
		"internal/postgres/probe.go":           "failurePrefix",
		repository + "/cache/origin/rows.go":   "ErrNoConnection",
		repository + "/cache/origin/outage.go": "Degraded",
		repository + "/cluster/troubles.go":    "checkPort trouble",
		"internal/node/isolation.go":           "describeIsolation",
		repository + "/rpc/peers/prober.go":    "round",
		"internal/postgres/outbox/*.go": "failure prove doubtAltered drain passTimes decode explain " +
			"inspect cover problemsOf uncompared addBlindSpots",
	} {
		other := messageSearch{declared: make(map[string][]ast.Node)}
		other.parse(t, files)
		for name := range strings.FieldsSeq(names) {
			other.follow(name)
		}
		s.found = append(s.found, other.found...)
	}
	// Not messages: SQL, JSON, the ends of messages, and a warning of the log.
	others := regexp.MustCompile(`^(\s*select |null$|run "|%w by about|when no node|` +
		`it covers fewer|is alone$|would be alone|, and $|, and answers within)`)
	return slices.DeleteFunc(s.found, others.MatchString)
}

// messageSearch collects the texts of some declarations. By their names, it follows constants,
// variables, and functions that return a list of texts.
type messageSearch struct {
	declared map[string][]ast.Node // without those that it has followed
	stores   []ast.Node            // calls that keep a text for a later request
	found    []string
}

func (s *messageSearch) parse(t *testing.T, pattern string) {
	paths, _ := filepath.Glob(pattern)
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		var endOfFunction token.Pos
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.FuncDecl:
				endOfFunction = n.End()
				s.declared[n.Name.Name] = append(s.declared[n.Name.Name], n)
			case *ast.ValueSpec:
				if n.Pos() > endOfFunction {
					s.declared[n.Names[0].Name] = append(s.declared[n.Names[0].Name], n)
				}
			case *ast.CallExpr:
				method, ok := n.Fun.(*ast.SelectorExpr)
				if ok && (method.Sel.Name == "set" || method.Sel.Name == "report") {
					s.stores = append(s.stores, n)
				}
			}
		}
	}
}

func (s *messageSearch) follow(name string) {
	nodes := s.declared[name]
	delete(s.declared, name)
	for _, n := range nodes {
		ast.Inspect(n, s.visit)
	}
}

func (s *messageSearch) visit(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.CallExpr:
		isElsewhere := regexp.MustCompile(`\.(Info|Warn|Place|WithLabelValues)$`)
		return !isElsewhere.MatchString(types.ExprString(n.Fun))
	case *ast.Ident:
		if slices.ContainsFunc(s.declared[n.Name], yieldsTexts) {
			s.follow(n.Name)
		}
	case *ast.BasicLit, *ast.BinaryExpr:
		text := textOf(n.(ast.Expr))
		if regexp.MustCompile(`[a-z]{3}`).MatchString(text) {
			s.found = append(s.found, text)
			return false
		}
	}
	return true
}

func yieldsTexts(declaration ast.Node) bool {
	f, isFunction := declaration.(*ast.FuncDecl)
	if !isFunction {
		return true
	}
	return f.Type.Results != nil && slices.ContainsFunc(f.Type.Results.List, func(r *ast.Field) bool {
		return types.ExprString(r.Type) == "[]string"
	})
}

// textOf joins the literals of a sum. Other operands become %v.
func textOf(node ast.Expr) string {
	if sum, ok := node.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return textOf(sum.X) + textOf(sum.Y)
	}
	return cmp.Or(text(node), "%v")
}
