package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"
)

// otherReasons matches the code whose reasons belong to no error or fault, and the tools.
var otherReasons = regexp.MustCompile(`_test\.go$|/cmd/(chaos|internal)/|/measure/|/proto/gen/|` +
	`/cluster/delegate\.go$|/rpc/peers/metrics\.go$`)

// TestDocsHaveEachReason compares the reasons in docs/faults.md with the code.
func TestDocsHaveEachReason(t *testing.T) {
	t.Parallel()
	_, tables, _ := strings.Cut(readFile(t, "docs/faults.md"), "\n## Reasons\n")
	tables, _, _ = strings.Cut(tables, "\n## ")
	documented := make(map[string]bool)
	for _, cell := range regexp.MustCompile("(?m)^\\| `[^|]*").FindAllString(tables, -1) {
		for _, reason := range span.FindAllStringSubmatch(cell, -1) {
			documented[reason[1]] = true
		}
	}

	var sources []*ast.File
	for _, path := range files(t, ".go") {
		if otherReasons.MatchString(filepath.ToSlash(path)) {
			continue
		}
		source, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, source)
	}
	declared := reasonsOf(sources)
	for _, ofTenants := range []string{"idle", "cold", "empty"} { // why a node deactivates one
		delete(declared, ofTenants)
	}
	for code := connect.CodeCanceled; code <= connect.CodeUnauthenticated; code++ { // the defaults
		delete(declared, code.String())
		delete(documented, code.String())
	}
	diff := cmp.Diff(slices.Sorted(maps.Keys(declared)), slices.Sorted(maps.Keys(documented)))
	if diff != "" {
		t.Errorf("reasons in the code (-), and in docs/faults.md (+):\n%s", diff)
	}
}

func TestDocsFindEachFormOfAReason(t *testing.T) {
	t.Parallel()
	source, err := parser.ParseFile(token.NewFileSet(), "", `package p
		const reasonA, other, unused = "a", "b", "no"
		const errC auth.RefusedError = "c"
		type row struct{ text, reason string }
		func fail(text, reason string) {
			_ = Error{Reason: string(p.other), Message: "no"}
			e.Reason = cmp.Or(given, "d")
			reason := "e"
			fail("no", "f")
			_ = row{"no", "g"}
			_ = []struct{ text, reason string }{{"no", "h"}}
			write("{\"reason\":\"i\"}")
			_ = auth.RefusedError("j")
		}
		func reasonOf(err error) string { return "k" }`, 0)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(slices.Sorted(maps.Keys(reasonsOf([]*ast.File{source}))), "")
	if got != "abcdefghijk" {
		t.Errorf("got %s", got)
	}
}

var (
	reasonName   = regexp.MustCompile(`^[rR]eason([A-Z]\w*)?$|[a-z]Reason$|^RefusedError$`)
	reasonWord   = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)
	reasonInJSON = regexp.MustCompile(`"reason": ?"(\w+)"`)
)

// reasonSearch finds the words that the code puts into anything with the name of a reason: a
// constant, a variable, a field, a parameter, or the result of a function.
type reasonSearch struct {
	values    map[string]ast.Expr // of constants and variables, by "package.name"
	positions map[string]int      // of the reason in a function or a struct, by "package.name"
	found     map[string]bool
}

func reasonsOf(sources []*ast.File) map[string]bool {
	s := reasonSearch{map[string]ast.Expr{}, map[string]int{}, map[string]bool{}}
	for _, visit := range []func(string, ast.Node){s.declare, s.search} {
		for _, source := range sources {
			for n := range ast.Preorder(source) {
				visit(source.Name.Name, n)
			}
		}
	}
	return s.found
}

func (s reasonSearch) declare(pkg string, n ast.Node) {
	switch n := n.(type) {
	case *ast.ValueSpec:
		for i, value := range n.Values {
			s.values[pkg+"."+n.Names[i].Name] = value
		}
	case *ast.FuncDecl:
		s.declareFields(pkg+"."+n.Name.Name, n.Type.Params)
	case *ast.TypeSpec:
		if fields, ok := n.Type.(*ast.StructType); ok {
			s.declareFields(pkg+"."+n.Name.Name, fields.Fields)
		}
	}
}

func (s reasonSearch) declareFields(name string, fields *ast.FieldList) {
	if i := reasonPosition(fields); i >= 0 {
		s.positions[name] = i
	}
}

func reasonPosition(fields *ast.FieldList) int {
	var names []*ast.Ident
	for _, field := range fields.List {
		names = append(names, field.Names...)
	}
	return slices.IndexFunc(names, func(name *ast.Ident) bool { return namesReason(name) })
}

func (s reasonSearch) search(pkg string, n ast.Node) {
	switch n := n.(type) {
	case *ast.ValueSpec:
		for i, value := range n.Values {
			if namesReason(n.Names[i]) || namesReason(n.Type) {
				s.add(pkg, value)
			}
		}
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			if namesReason(n.Lhs[i]) {
				s.add(pkg, value)
			}
		}
	case *ast.KeyValueExpr:
		if namesReason(n.Key) {
			s.add(pkg, n.Value)
		}
	case *ast.CallExpr:
		s.addArgument(pkg, n.Fun, n.Args)
		if lastName(n.Fun) == "RefusedError" {
			s.add(pkg, n.Args[0])
		}
	case *ast.CompositeLit:
		s.addArgument(pkg, n.Type, n.Elts)
		s.addRows(pkg, n)
	case *ast.FuncDecl:
		s.addResults(pkg, n)
	case *ast.BasicLit:
		for _, reason := range reasonInJSON.FindAllStringSubmatch(text(n), -1) {
			s.found[reason[1]] = true
		}
	}
}

// addArgument adds the reason among the arguments of a function, or the fields of a struct.
func (s reasonSearch) addArgument(pkg string, of ast.Expr, values []ast.Expr) {
	i, ok := s.positions[qualifiedName(pkg, of)]
	if !ok { // a method
		i, ok = s.positions[pkg+"."+lastName(of)]
	}
	if fields, isStruct := of.(*ast.StructType); isStruct {
		i = reasonPosition(fields.Fields)
		ok = i >= 0
	}
	if ok && i < len(values) {
		s.add(pkg, values[i])
	}
}

// addRows adds the reasons of a table, whose rows do not name their type.
func (s reasonSearch) addRows(pkg string, table *ast.CompositeLit) {
	list, ok := table.Type.(*ast.ArrayType)
	if !ok {
		return
	}
	for _, element := range table.Elts {
		if row, ok := element.(*ast.CompositeLit); ok {
			s.addArgument(pkg, list.Elt, row.Elts)
		}
	}
}

func (s reasonSearch) addResults(pkg string, f *ast.FuncDecl) {
	if !namesReason(f.Name) {
		return
	}
	for n := range ast.Preorder(f) {
		if end, ok := n.(*ast.ReturnStmt); ok && len(end.Results) > 0 {
			s.add(pkg, end.Results[0])
		}
	}
}

// add adds the word that an expression stands for, if any.
func (s reasonSearch) add(pkg string, e ast.Expr) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if word := text(e); reasonWord.MatchString(word) {
			s.found[word] = true
		}
	case *ast.CallExpr:
		if name := lastName(e.Fun); name == "string" || name == "Or" {
			for _, argument := range e.Args {
				s.add(pkg, argument)
			}
		}
	case *ast.Ident, *ast.SelectorExpr:
		if value, ok := s.values[qualifiedName(pkg, e)].(*ast.BasicLit); ok {
			s.add(pkg, value)
		}
	}
}

func namesReason(e ast.Expr) bool { return reasonName.MatchString(lastName(e)) }

// lastName returns b for b and for a.b, and "" for other expressions.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

func qualifiedName(pkg string, e ast.Expr) string {
	if selector, ok := e.(*ast.SelectorExpr); ok {
		pkg = lastName(selector.X)
	}
	return pkg + "." + lastName(e)
}
