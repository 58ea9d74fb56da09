package kinds

import (
	"bytes"
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/ext"

	"github.com/tenantry/tenantry/rpc"
)

// No deadline interrupts a function, only a loop. So the functions of CEL's extensions get
// operands that keep each call within a few milliseconds.
const (
	maxText     = 64 << 10 // bytes of the string that a function is called on
	maxArgument = 128      // bytes of a string that it searches for, or inserts
	maxSorted   = 1000     // elements of a list that it sorts
	maxRange    = maxEventValues
)

// The functions that enforce these limits.
const (
	textFunction     = "@text"
	argumentFunction = "@argument"
)

// The functions of the extensions that sort.
const (
	sortFunction   = "sort"
	sortByFunction = "@sortByAssociatedKeys" // the macro sortBy calls it
)

// extensions returns CEL's extensions for lists, strings, and comprehensions. The versions are
// fixed, so that an update adds no function without a limit.
func extensions() []cel.EnvOption {
	list := cel.ListType(cel.TypeParamType("T"))
	return []cel.EnvOption{
		cel.OptionalTypes(), ext.TwoVarComprehensions(ext.TwoVarComprehensionsVersion(0)),
		ext.Strings(ext.StringsVersion(5)),
		ext.Lists(ext.ListsVersion(2), ext.ListsMaxRangeSize(maxRange)),
		cel.Function("distinct",
			cel.MemberOverload("list_distinct", []*cel.Type{list}, list, cel.UnaryBinding(distinct))),
		unary(textFunction, limitString(maxText)), unary(argumentFunction, limitString(maxArgument)),
		unary(exactPrefix+sortFunction, func(v ref.Val) ref.Val { return sortBy(v, v) }),
		replaceBinary(sortByFunction, sortBy),
	}
}

func limitString(limit int) func(ref.Val) ref.Val {
	return func(v ref.Val) ref.Val {
		if s, ok := v.(types.String); ok && len(s) > limit {
			return types.NewErr("a string of %d bytes is too long here; the maximum is %d", len(s), limit)
		}
		return v
	}
}

// sortBy replaces the function of the extension, which cannot compare all numbers. It gets a list,
// and a list with the key of each element.
func sortBy(v, by ref.Val) ref.Val {
	list, isList := v.(traits.Lister)
	keys, hasKeys := by.(traits.Lister)
	if !isList || !hasKeys {
		return types.NoSuchOverloadErr()
	}
	n, _ := list.Size().(types.Int)
	if n > maxSorted {
		return types.NewErr("a list of %d elements is too long to sort; the maximum is %d", n, maxSorted)
	}
	sorted := make([]ref.Val, n) // first the indexes, then their elements
	for i := range n {
		if types.IsError(compare(keys.Get(types.IntZero), keys.Get(i))) {
			return types.NewErr("cannot sort by element %d; use only numbers, or only strings", i)
		}
		sorted[i] = i
	}
	slices.SortFunc(sorted, func(i, j ref.Val) int {
		order, _ := compare(keys.Get(i), keys.Get(j)).(types.Int)
		return int(order)
	})
	for i, index := range sorted {
		sorted[i] = list.Get(index)
	}
	return types.NewRefValList(types.DefaultTypeAdapter, sorted)
}

// distinct replaces the function of the extension, which compares each element with all others.
// Numbers are the same if they are equal, and other elements if their JSON is.
func distinct(v ref.Val) ref.Val {
	list, ok := v.(traits.Lister)
	if !ok {
		return types.MaybeNoSuchOverloadErr(v)
	}
	var unique []ref.Val
	var text bytes.Buffer
	seen := make(map[string]bool)
	for it := list.Iterator(); it.HasNext() == types.True; text.Reset() {
		element := it.Next()
		if s, ok := scientificOf(element); ok {
			text.WriteString(s.String())
		} else if err := encodeValue(&text, element); err != nil {
			return types.WrapErr(err)
		}
		if !seen[text.String()] {
			seen[text.String()] = true
			unique = append(unique, element)
		}
	}
	return types.NewRefValList(types.DefaultTypeAdapter, unique)
}

// operandLimits replaces the functions that sort, and wraps the operands of those for strings.
type operandLimits struct{}

// Optimize implements [cel.ASTOptimizer].
func (operandLimits) Optimize(ctx *cel.OptimizerContext, tree *ast.AST) *ast.AST {
	ast.PostOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() != ast.CallKind {
			return
		}
		switch call := e.AsCall(); call.FunctionName() {
		case sortFunction, sortByFunction:
			args := append([]ast.Expr{call.Target()}, call.Args()...)
			ctx.UpdateExpr(e, ctx.NewCall(exactPrefix+call.FunctionName(), args...))
		case "charAt", "format", "indexOf", "join", "lastIndexOf", "lowerAscii", "replace", "reverse",
			"split", "substring", "upperAscii":
			wrap(ctx, textFunction, call.Target())
			for _, arg := range call.Args() {
				wrap(ctx, argumentFunction, arg)
			}
		}
	}))
	return tree
}

// wrap replaces an expression with a call of a function on it.
func wrap(ctx *cel.OptimizerContext, function string, e ast.Expr) {
	ctx.UpdateExpr(e, ctx.NewCall(function, ctx.CopyASTAndMetadata(ctx.NewAST(e))))
}

// idsFunction cleans a list of IDs, such as the roles of a user.
const idsFunction = "ids"

// ids returns a list without null and empty elements, and with whole numbers as strings. Null is an
// empty list. All else stays as it is, so that document.valid can refuse it.
func ids(v ref.Val) ref.Val {
	list, ok := v.(traits.Lister)
	if v == types.NullValue {
		return types.NewRefValList(types.DefaultTypeAdapter, nil)
	} else if !ok {
		return v
	}
	var all []ref.Val
	isClean := true
	for it := list.Iterator(); it.HasNext() == types.True; {
		element := it.Next()
		if s, ok := element.(types.String); ok && s != "" {
			all = append(all, element)
			continue
		}
		isClean = false
		if element != types.NullValue && element != types.String("") {
			all = append(all, idOf(element))
		}
	}
	if isClean {
		return v // with its text
	}
	return types.NewRefValList(types.DefaultTypeAdapter, all)
}

// idOf returns the digits of a whole number, or else the value.
func idOf(v ref.Val) ref.Val {
	var text bytes.Buffer
	if err := encodeValue(&text, v); err != nil {
		return v
	}
	id, err := textOf(text.Bytes())
	if err != nil {
		return v
	}
	return types.String(id)
}

// booleanFunction reads a flag as decisions read the field unlimited.
const booleanFunction = "boolean"

func boolean(v ref.Val) ref.Val {
	var text bytes.Buffer
	if err := encodeValue(&text, v); err != nil {
		return types.WrapErr(err)
	}
	truth, ok := rpc.Truth(text.Bytes())
	if !ok {
		return types.NewErr("%.40s is neither true nor false; send a boolean", text.Bytes())
	}
	return types.Bool(truth)
}
