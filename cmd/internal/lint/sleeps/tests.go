package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
)

// tests are the test files of a package.
type tests struct {
	info  *types.Info
	funcs map[types.Object]*ast.FuncDecl
}

func newTests(fset *token.FileSet, files []*ast.File) *tests {
	t := &tests{
		info: &types.Info{
			Defs: make(map[*ast.Ident]types.Object), Uses: make(map[*ast.Ident]types.Object),
		},
		funcs: make(map[types.Object]*ast.FuncDecl),
	}
	// Imports and the product's files are missing, so there are errors. The names that the test files
	// declare resolve anyway.
	checker := types.Config{Error: func(error) {}}
	_, _ = checker.Check("tests", fset, files, t.info)
	for _, file := range files {
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil {
				t.funcs[t.info.Defs[f.Name]] = f
			}
		}
	}
	return t
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

// realSleeps returns the sleeps that a test reaches outside of a bubble. Of a test that opens a
// bubble, only its own statements and subtests count. Its other functions may run inside.
func (t *tests) realSleeps() []token.Pos {
	var found []token.Pos
	for _, test := range t.funcs {
		if test.Recv != nil || !testName.MatchString(test.Name.Name) {
			continue
		}
		reached := t.reachedBy(test)
		if slices.ContainsFunc(reached, opensBubble) {
			found = append(found, sleepsIn(test.Body, false)...)
			continue
		}
		for _, f := range reached {
			found = append(found, sleepsIn(f.Body, true)...)
		}
	}
	return found
}

// reachedBy returns a test and the functions that it names, directly or through others. A type
// stands for its exported methods, because the product calls a fake through an interface.
func (t *tests) reachedBy(test *ast.FuncDecl) []*ast.FuncDecl {
	var reached []*ast.FuncDecl
	var visit func(f *ast.FuncDecl)
	visit = func(f *ast.FuncDecl) {
		if f == nil || slices.Contains(reached, f) {
			return
		}
		reached = append(reached, f)
		for node := range ast.Preorder(f.Body) {
			ident, _ := node.(*ast.Ident)
			switch name := t.info.Uses[ident].(type) {
			case *types.Func:
				visit(t.funcs[name.Origin()])
			case *types.TypeName:
				for method := range types.NewMethodSet(types.NewPointer(name.Type())).Methods() {
					if method.Obj().Exported() {
						visit(t.funcs[method.Obj()])
					}
				}
			}
		}
	}
	visit(test)
	return reached
}

func opensBubble(f *ast.FuncDecl) bool {
	for node := range ast.Preorder(f.Body) {
		if isCall(node, "synctest.Test", "rapid.SyncTest") {
			return true
		}
	}
	return false
}

// sleepsIn returns the sleeps of a body, with or without the ones in its function literals.
func sleepsIn(body *ast.BlockStmt, inLiterals bool) []token.Pos {
	var found []token.Pos
	choices := make(map[ast.Node]bool) // the cases of each select that has several
	ast.Inspect(body, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.FuncLit:
			return inLiterals
		case *ast.SelectStmt:
			for _, clause := range n.Body.List {
				if c, ok := clause.(*ast.CommClause); ok && c.Comm != nil && len(n.Body.List) > 1 {
					choices[c.Comm] = true
				}
			}
		case *ast.CallExpr:
			if isCall(n, "time.Sleep") {
				found = append(found, n.Pos())
			}
			if !inLiterals && isCall(n, "t.Run") { // a bubble permits no subtests
				if subtest, ok := n.Args[len(n.Args)-1].(*ast.FuncLit); ok {
					found = append(found, sleepsIn(subtest.Body, false)...)
				}
			}
		case *ast.UnaryExpr:
			if n.Op == token.ARROW && isTimer(n.X) {
				found = append(found, n.Pos())
			}
		}
		return !choices[node]
	})
	return found
}

// isTimer reports whether an expression makes the channel of a timer.
func isTimer(channel ast.Expr) bool {
	channel = ast.Unparen(channel)
	if field, ok := channel.(*ast.SelectorExpr); ok {
		return isCall(field.X, "time.NewTimer", "time.NewTicker")
	}
	return isCall(channel, "time.After", "time.Tick")
}

func isCall(node ast.Node, names ...string) bool {
	call, ok := node.(*ast.CallExpr)
	return ok && slices.Contains(names, types.ExprString(call.Fun))
}
