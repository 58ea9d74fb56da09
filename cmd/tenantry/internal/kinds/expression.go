package kinds

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"

	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/rawjson"
)

const (
	// checkEvery is the number of loop rounds between two checks of the deadline. One round may read
	// the whole message.
	checkEvery = 16
	// maxExpression is the maximum length of an expression in characters.
	maxExpression = 4096
)

// compiler compiles expressions over one variable.
type compiler struct {
	variable string
	env      *cel.Env
}

// objectType is the type of an event or document.
func objectType() *cel.Type { return cel.MapType(cel.StringType, cel.DynType) }

// newCompiler returns a compiler for expressions over one message, and maybe more variables.
func newCompiler(variable string, t *cel.Type, more ...string) (*compiler, error) {
	options := functions()
	for _, name := range more {
		options = append(options, cel.Variable(name, cel.IntType))
	}
	env, err := cel.NewEnv(append(options,
		cel.Variable(variable, t),
		cel.Macros(cel.GlobalMacro(operators.Conditional, 3, mixBranches)),
		cel.CrossTypeNumericComparisons(true),
		cel.ParserExpressionSizeLimit(maxExpression),
		cel.ParserRecursionLimit(64),
	)...)
	if err != nil {
		return nil, err
	}
	return &compiler{variable, env}, nil
}

// with returns a compiler that knows one more variable, which is a string.
func (c *compiler) with(variable string) (*compiler, error) {
	env, err := c.env.Extend(cel.Variable(variable, cel.StringType))
	return &compiler{c.variable, env}, err
}

// mixBranches allows branches of different types, such as "page < 9 ? page + 1 : null".
func mixBranches(f cel.MacroExprFactory, _ ast.Expr, args []ast.Expr) (ast.Expr, *cel.Error) {
	return f.NewCall(operators.Conditional, args[0], f.NewCall(overloads.TypeConvertDyn, args[1]),
		f.NewCall(overloads.TypeConvertDyn, args[2])), nil
}

// expression is a compiled expression. It is safe for concurrent use.
type expression struct {
	// path leads to a member if the expression only names one, or is decimal() of one. All others have
	// a program.
	path    []string
	decimal bool
	program cel.Program
	loops   bool
}

// compile compiles an expression that returns one of the types, or any type if want is empty. Its
// errors begin with the position in the text.
func (c *compiler) compile(text string, want ...*cel.Type) (*expression, error) {
	env, tree, err := c.check(text)
	if err != nil {
		return nil, err
	}
	got := tree.OutputType()
	if len(want) > 0 && got != cel.DynType && !slices.ContainsFunc(want, got.IsExactType) {
		return nil, fmt.Errorf("1:1: returns %s instead of %s", got, want[0])
	}
	root, decimal := tree.NativeRep().Expr(), false
	if root.Kind() == ast.CallKind && root.AsCall().FunctionName() == decimalFunction {
		root, decimal = root.AsCall().Args()[0], true
	}
	if path, ok := pathOf(c.variable, root); ok {
		return &expression{path: path, decimal: decimal}, nil
	}
	return c.plan(env, tree)
}

// check parses an expression and checks its types. Only one that needs the extensions gets them,
// because they are slow to load.
func (c *compiler) check(text string) (*cel.Env, *cel.Ast, error) {
	tree, issues := c.env.Compile(text)
	if issues.Err() == nil {
		return c.env, tree, nil
	}
	env, err := c.env.Extend(extensions()...)
	if err != nil {
		return nil, nil, err
	}
	if tree, issues = env.Compile(text); issues.Err() != nil {
		return nil, nil, firstIssue(issues)
	}
	return env, tree, nil
}

// plan turns a checked expression into a program.
func (c *compiler) plan(env *cel.Env, tree *cel.Ast) (*expression, error) {
	source := []rune(tree.Source().Content())
	optimizer, err := cel.NewStaticOptimizer(exactOperators{source}, operandLimits{})
	if err != nil {
		return nil, err
	}
	tree, issues := optimizer.Optimize(env, tree)
	if issues.Err() != nil {
		return nil, firstIssue(issues)
	}
	rounds := uint(checkEvery)
	if env != c.env { // a function of the extensions takes longer
		rounds = 1
	}
	program, err := env.Program(tree, cel.EvalOptions(cel.OptOptimize),
		cel.InterruptCheckFrequency(rounds))
	if err != nil {
		return nil, err
	}
	return &expression{program: program, loops: hasLoop(tree.NativeRep().Expr())}, nil
}

func hasLoop(e ast.Expr) bool {
	found := false
	ast.PostOrderVisit(e, ast.NewExprVisitor(func(e ast.Expr) {
		found = found || e.Kind() == ast.ComprehensionKind
	}))
	return found
}

// eval evaluates the program. Only loops need a deadline: without one, a program reads the message
// a few times at most.
func (e *expression) eval(m *input) (ref.Val, error) {
	if m.hasTooManyValues() {
		return nil, errTooManyValues
	}
	if !e.loops {
		v, _, err := e.program.Eval(m)
		return v, err
	}
	ctx, cancel := context.WithDeadline(context.Background(), m.deadline())
	defer cancel()
	v, _, err := e.program.ContextEval(ctx, m)
	return v, err
}

func firstIssue(issues *cel.Issues) error {
	all := issues.Errors()
	if len(all) == 0 {
		return issues.Err()
	}
	first := all[0]
	message, _, _ := strings.Cut(first.Message, "\n")
	return fmt.Errorf("%d:%d: %s", max(first.Location.Line(), 1), first.Location.Column()+1, message)
}

// pathOf returns the member names of an expression such as doc.a.b or doc["a"]["b"], or false for
// any other expression.
func pathOf(variable string, e ast.Expr) ([]string, bool) {
	var path []string
	for {
		switch e.Kind() {
		case ast.IdentKind:
			slices.Reverse(path)
			return path, e.AsIdent() == variable
		case ast.SelectKind:
			if e.AsSelect().IsTestOnly() {
				return nil, false
			}
			path = append(path, e.AsSelect().FieldName())
			e = e.AsSelect().Operand()
		case ast.CallKind:
			operand, name, ok := index(e.AsCall())
			if !ok {
				return nil, false
			}
			path = append(path, name)
			e = operand
		default:
			return nil, false
		}
	}
}

func index(call ast.CallExpr) (ast.Expr, string, bool) {
	if call.FunctionName() != operators.Index || len(call.Args()) != 2 ||
		call.Args()[1].Kind() != ast.LiteralKind {
		return nil, "", false
	}
	name, ok := call.Args()[1].AsLiteral().(types.String)
	return call.Args()[0], string(name), ok
}

// json appends the value as JSON text.
func (e *expression) json(dst *bytes.Buffer, m *input) error {
	if e.program == nil {
		raw, err := e.member(m)
		if err == nil {
			rawjson.Compact(dst, raw)
		}
		return err
	}
	v, err := e.eval(m)
	if err != nil {
		return err
	}
	return encodeValue(dst, v)
}

// member returns the text of the member that the expression names.
func (e *expression) member(m *input) ([]byte, error) {
	raw, err := m.lookup(e.path)
	if err != nil || !e.decimal {
		return raw, err
	}
	text, err := numberText(raw)
	return []byte(text), err
}

// errNotString rejects a key that is neither a string nor a whole number.
var errNotString = errors.New("neither a string nor a whole number")

// errNotText rejects a string that is not valid Unicode.
var errNotText = errors.New("not Unicode text")

// text returns the value, which must be a string or a whole number.
func (e *expression) text(m *input) (string, error) {
	if e.program == nil {
		raw, err := e.member(m)
		if err != nil {
			return "", err
		}
		return textOf(raw)
	}
	v, err := e.eval(m)
	if err != nil {
		return "", err
	}
	if s, ok := v.(types.String); ok {
		return string(s), nil
	}
	var b bytes.Buffer
	if err := encodeValue(&b, v); err != nil {
		return "", errNotString
	}
	return textOf(b.Bytes())
}

// textOf returns the text of a JSON string, or the digits of a whole number.
func textOf(raw []byte) (string, error) {
	if len(raw) > 0 && raw[0] == '"' {
		s, ok := rawjson.Unquote(raw)
		if !ok {
			return "", errNotText
		}
		return s, nil
	}
	if text := string(raw); checkNumber(text) == nil {
		if whole, ok := wholeNumber(text); ok {
			return whole, nil
		}
	}
	return "", errNotString
}

// isTrue reports whether the value is true. An error counts as false.
func (e *expression) isTrue(m *input) bool {
	if e.program == nil {
		raw, err := e.member(m)
		return err == nil && string(raw) == "true"
	}
	v, err := e.eval(m)
	return err == nil && v == types.True
}

// Variables of expressions.
const (
	eventVariable    = "event"
	documentVariable = "doc"
	bodyVariable     = "body"
	// With body, these are the number of the page, and of the documents so far.
	pageVariable  = "page"
	countVariable = "count"
	// These name the item that an expression is about.
	tenantVariable = "tenant"
	keyVariable    = "key"
)

// dataMember is the member of an event that has the key and the value.
const dataMember = "data"

// limits bounds the cost of all evaluations over one message. Beyond them, evaluations fail.
type limits struct {
	// values is the maximum number of values in the message, including nested ones. Even an expression
	// that only checks the type of a list creates all of its values.
	values int
	// time bounds all evaluations with loops together. cel.CostLimit does not replace it: its own cost
	// is quadratic in the number of rounds.
	time time.Duration
}

// Anybody may publish an event, and one goroutine handles all events of a connection. Reading
// 10,000 values once takes 5 ms there. Documents come from the origin, and the goroutines that read
// them also map them.
const (
	maxEventValues    = 10_000
	maxEventTime      = 10 * time.Millisecond
	maxDocumentValues = 100_000
	maxDocumentTime   = time.Second
	maxBodyValues     = 1_000_000
)

// input is the event or document that expressions read. It decodes each part once, when an
// expression needs it. It is not safe for concurrent use.
type input struct {
	variable string
	raw      []byte
	// data replaces the member "data" of an event unless it is nil. It is empty if the event has none.
	data         []byte
	limits       limits
	root         ref.Val
	values       sizeCheck
	evalDeadline time.Time
	page, count  int
	subject
}

// subject is the item that a message is about. Its key is empty while it is unknown.
type subject struct{ tenant, key string }

// sizeCheck records whether a message has too many values.
type sizeCheck int

const (
	unchecked sizeCheck = iota
	small
	tooLarge
)

// errTooManyValues rejects a message beyond limits.values.
var errTooManyValues = errors.New("too many values")

// newMessage returns a message as the publisher sent it.
func newMessage(raw []byte) *input {
	return &input{variable: eventVariable, raw: raw, limits: limits{maxEventValues, maxEventTime}}
}

// newEvent returns a decoded event. With an envelope, its data may be any part of the message.
func newEvent(e *subscriber.Event, hasEnvelope bool) *input {
	m := newMessage(e.Raw)
	m.tenant = e.Tenant
	if m.data = e.Data; m.data == nil && hasEnvelope {
		m.data = []byte{}
	}
	return m
}

func newDocument(raw []byte, about subject) *input {
	return &input{variable: documentVariable, raw: raw, subject: about, limits: limits{
		maxDocumentValues, maxDocumentTime,
	}}
}

// lookup returns the text of the member at a path.
func (m *input) lookup(path []string) ([]byte, error) {
	switch {
	case m.data == nil || len(path) == 0 || path[0] != dataMember:
		return lookup(m.raw, path)
	case len(m.data) == 0:
		return nil, errMissing
	}
	return lookup(m.data, path[1:])
}

// newBody returns the body of a response, which may be a page of a list.
func newBody(raw []byte, about subject, page, count int) *input {
	return &input{
		variable: bodyVariable, raw: raw, limits: limits{maxBodyValues, maxDocumentTime},
		subject: about, page: page, count: count,
	}
}

func (m *input) hasTooManyValues() bool {
	if m.values == unchecked {
		m.values = small
		if rawjson.HasTooManyValues(m.raw, m.limits.values) ||
			rawjson.HasTooManyValues(m.data, m.limits.values) {
			m.values = tooLarge
		}
	}
	return m.values == tooLarge
}

// deadline returns the end of all evaluations with loops. The first one starts the clock.
func (m *input) deadline() time.Time {
	if m.evalDeadline.IsZero() {
		m.evalDeadline = time.Now().Add(m.limits.time)
	}
	return m.evalDeadline
}

// ResolveName implements [interpreter.Activation].
func (m *input) ResolveName(name string) (any, bool) {
	switch name {
	case m.variable:
		if m.root == nil && m.data != nil {
			m.root = &object{raw: m.raw, data: m.data}
		} else if m.root == nil {
			m.root = valueOf(m.raw)
		}
		return m.root, true
	case pageVariable:
		return types.Int(m.page), true
	case countVariable:
		return types.Int(m.count), true
	case tenantVariable:
		return types.String(m.tenant), true
	case keyVariable:
		return types.String(m.key), m.key != ""
	}
	return nil, false
}

// Parent implements [interpreter.Activation].
func (m *input) Parent() interpreter.Activation { return nil }
