package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestSurfaceLog compares the keys that the code logs with the recorded ones, and its messages with
// those in docs/operations.md.
func TestSurfaceLog(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(repository, "docs", "operations.md"))
	if err != nil {
		t.Fatal(err)
	}
	keys, messages := map[string]bool{"time": true, "level": true, "msg": true}, map[string]bool{}
	keys["client"] = true // from the table of limits
	for _, path := range files(t, ".go") {
		if strings.HasSuffix(path, "_test.go") || strings.Contains(path, "/chaos/") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok {
				addLogLine(call, keys, messages)
			} else if list, ok := n.(*ast.CompositeLit); ok {
				addAttributes(list, keys)
			}
			return true
		})
	}
	compareSurface(t, "log-keys.txt", slices.Sorted(maps.Keys(keys)))
	row := regexp.MustCompile(`(?m)^\|[^|]+\| (info|warn|error)`)
	for _, cells := range row.FindAllString(string(page), -1) {
		for _, m := range span.FindAllStringSubmatch(cells, -1) {
			if !messages[m[1]] {
				t.Errorf("docs/operations.md: no code logs %q", m[1])
			}
		}
	}
}

// addLogLine adds the message and the keys of a call of a logger, or the keys that a call of append
// adds to a list of them.
func addLogLine(call *ast.CallExpr, keys, messages map[string]bool) {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		if f, ok := call.Fun.(*ast.Ident); ok && f.Name == "append" && len(call.Args)%2 == 1 {
			addKeys(call.Args[1:], keys)
		}
		return
	}
	args := call.Args
	switch method.Sel.Name {
	case "Debug", "Info", "Warn", "Error":
	case "Log":
		args = args[min(2, len(args)):] // after the context and the level
	case "With":
		addKeys(args, keys)
		return
	default:
		return
	}
	if len(args) == 0 || text(args[0]) == "" {
		return
	}
	messages[text(args[0])] = true
	addKeys(args[1:], keys)
}

// addAttributes adds the keys of a list such as []any{"tenant", tenant}.
func addAttributes(list *ast.CompositeLit, keys map[string]bool) {
	if array, ok := list.Type.(*ast.ArrayType); ok {
		if element, ok := array.Elt.(*ast.Ident); ok && element.Name == "any" {
			addKeys(list.Elts, keys)
		}
	}
}

func addKeys(args []ast.Expr, keys map[string]bool) {
	for i := 0; i < len(args); i += 2 {
		if key := text(args[i]); regexp.MustCompile(`^[a-z_]+$`).MatchString(key) {
			keys[key] = true
		}
	}
}

// text returns the value of a string literal, or "".
func text(e ast.Expr) string {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return ""
	}
	value, _ := strconv.Unquote(literal.Value)
	return value
}
