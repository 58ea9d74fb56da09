package kinds

import (
	"regexp"
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// exactPrefix begins the name of a function that replaces one of CEL. Users cannot write an @.
const exactPrefix = "@exact:"

// functions returns the functions that every expression has.
func functions() []cel.EnvOption {
	all := []cel.EnvOption{
		unary(decimalFunction, decimal),
		unary(idsFunction, ids),
		unary(booleanFunction, boolean),
		unary(exactPrefix+operators.Negate, negate),
		unary(exactPrefix+overloads.TypeConvertInt, truncate(types.IntType)),
		unary(exactPrefix+overloads.TypeConvertUint, truncate(types.UintType)),
		replaceBinary(operators.Equals, hasEquality(true)),
		replaceBinary(operators.NotEquals, hasEquality(false)),
		replaceBinary(operators.In, isIn),
		replaceBinary(operators.Less, hasOrder(-1)),
		replaceBinary(operators.LessEquals, hasOrder(-1, 0)),
		replaceBinary(operators.Greater, hasOrder(1)),
		replaceBinary(operators.GreaterEquals, hasOrder(0, 1)),
	}
	for _, operator := range []string{
		operators.Add, operators.Subtract, operators.Multiply, operators.Divide, operators.Modulo,
	} {
		apply := func(a, b ref.Val) ref.Val { return calculate(operator, a, b) }
		all = append(all, replaceBinary(operator, apply), mixNumbers(operator))
	}
	return all
}

func unary(name string, f func(ref.Val) ref.Val) cel.EnvOption {
	return cel.Function(name, cel.Overload(name, []*cel.Type{cel.DynType}, cel.DynType,
		cel.UnaryBinding(f)))
}

// replaceBinary declares the replacement of a function with two operands.
func replaceBinary(replaced string, f func(a, b ref.Val) ref.Val) cel.EnvOption {
	name := exactPrefix + replaced
	return cel.Function(name, cel.Overload(name, []*cel.Type{cel.DynType, cel.DynType}, cel.DynType,
		cel.BinaryBinding(f)))
}

// mixNumbers makes the type check accept numbers of different types, as in "doc.a * 2 - 0.5".
func mixNumbers(operator string) cel.EnvOption {
	var mixed []cel.FunctionOpt
	numbers := []*cel.Type{cel.IntType, cel.UintType, cel.DoubleType}
	for _, a := range numbers {
		for _, b := range numbers {
			if a != b {
				name := a.String() + operator + b.String()
				mixed = append(mixed, cel.Overload(name, []*cel.Type{a, b}, cel.DynType))
			}
		}
	}
	return cel.Function(operator, mixed...)
}

// exactOperators replaces the operators that may get numbers, because CEL's own round to doubles
// and refuse an int beside a double.
type exactOperators struct{ source []rune }

// Optimize implements [cel.ASTOptimizer].
func (o exactOperators) Optimize(ctx *cel.OptimizerContext, tree *ast.AST) *ast.AST {
	ast.PostOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() == ast.LiteralKind {
			o.restoreDigits(ctx, tree, e)
		}
		if e.Kind() == ast.CallKind && mayGetNumbers(tree, e.AsCall()) {
			call := e.AsCall()
			ctx.UpdateExpr(e, ctx.NewCall(exactPrefix+call.FunctionName(), call.Args()...))
		}
	}))
	return tree
}

// restoreDigits replaces a literal that the parser has rounded.
func (o exactOperators) restoreDigits(ctx *cel.OptimizerContext, tree *ast.AST, e ast.Expr) {
	literal, ok := e.AsLiteral().(types.Double)
	if !ok {
		return
	}
	place, _ := tree.SourceInfo().GetOffsetRange(e.ID())
	text := doubleLiteral.FindString(string(o.source[place.Start:]))
	if literal < 0 {
		text = "-" + text
	}
	written := parseScientific(text)
	if parsed, _ := scientificOf(literal); parsed == written {
		return
	}
	if checkNumber(text) != nil { // CEL allows .5 and 00.5
		text = written.String()
	}
	ctx.UpdateExpr(e, ctx.NewCall(decimalFunction, ctx.NewLiteral(types.String(text))))
}

var doubleLiteral = regexp.MustCompile(`\d*\.?\d+([eE][+-]?\d+)?`)

// mayGetNumbers reports whether a call has a replacement, and needs it.
func mayGetNumbers(tree *ast.AST, call ast.CallExpr) bool {
	accepted := []types.Kind{types.DynKind, types.IntKind, types.UintKind, types.DoubleKind}
	switch call.FunctionName() {
	case operators.Add, operators.Subtract, operators.Multiply, operators.Divide, operators.Modulo,
		operators.Negate, operators.Less, operators.LessEquals, operators.Greater,
		operators.GreaterEquals:
	case operators.Equals, operators.NotEquals, operators.In:
		accepted = append(accepted, types.ListKind, types.MapKind, types.OpaqueKind)
	case overloads.TypeConvertInt, overloads.TypeConvertUint:
		accepted = append(accepted, types.StringKind)
	default:
		return false
	}
	for _, arg := range call.Args() {
		if !slices.Contains(accepted, tree.GetType(arg.ID()).Kind()) {
			return false
		}
	}
	return true
}

// compare returns -1, 0, 1, or an error.
func compare(a, b ref.Val) ref.Val {
	x, isNumberA := scientificOf(a)
	y, isNumberB := scientificOf(b)
	if isNumberA && isNumberB {
		return types.Int(x.compare(y))
	}
	if a, ok := a.(traits.Comparer); ok {
		return a.Compare(native(b))
	}
	return types.NoSuchOverloadErr()
}

// hasOrder returns an operator that is true for some results of compare.
func hasOrder(wanted ...types.Int) func(a, b ref.Val) ref.Val {
	return func(a, b ref.Val) ref.Val {
		v := compare(a, b)
		if order, ok := v.(types.Int); ok {
			return types.Bool(slices.Contains(wanted, order))
		}
		return v
	}
}

func hasEquality(wanted bool) func(a, b ref.Val) ref.Val {
	return func(a, b ref.Val) ref.Val { return types.Bool(equal(a, b) == wanted) }
}

// equal compares numbers exactly, also inside of other values.
func equal(a, b ref.Val) bool {
	switch a := a.(type) {
	case traits.Lister:
		b, ok := b.(traits.Lister)
		return ok && equalLists(a, b)
	case traits.Mapper:
		b, ok := b.(traits.Mapper)
		return ok && equalMaps(a, b)
	case *types.Optional:
		if b, ok := b.(*types.Optional); ok && a.HasValue() && b.HasValue() {
			return equal(a.GetValue(), b.GetValue())
		}
	}
	if isNumeric(a) {
		return isNumeric(b) && compare(a, b) == types.IntZero
	}
	return types.Equal(a, b) == types.True
}

func equalLists(a, b traits.Lister) bool {
	isEqual := a.Size() == b.Size()
	for x, y := a.Iterator(), b.Iterator(); isEqual && x.HasNext() == types.True; {
		isEqual = equal(x.Next(), y.Next())
	}
	return isEqual
}

func equalMaps(a, b traits.Mapper) bool {
	if a.Size() != b.Size() {
		return false
	}
	for it := a.Iterator(); it.HasNext() == types.True; {
		name := it.Next()
		if !equal(a.Get(name), b.Get(name)) { // a missing member is an error, which equals nothing
			return false
		}
	}
	return true
}

func isIn(v, container ref.Val) ref.Val {
	if m, ok := container.(traits.Mapper); ok && !isNumeric(v) {
		return m.Contains(v)
	}
	elements, ok := container.(traits.Iterable)
	if !ok {
		return types.NoSuchOverloadErr()
	}
	for it := elements.Iterator(); it.HasNext() == types.True; {
		if equal(it.Next(), v) {
			return types.True
		}
	}
	return types.False
}
