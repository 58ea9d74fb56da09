package decision

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// The kinds that a decision reads.
const (
	KindUserStatus    = "user-status"
	KindRole          = "role"
	KindCreditConfig  = "credit-config"
	KindCreditBalance = "credit-balance"
	KindPlan          = "plan"
)

const (
	// MaxRoles bounds the roles of a user. The user-status of a user with more is unusable.
	MaxRoles = 200
	// MaxOperations bounds the operations of one call.
	MaxOperations = 200
)

// Type says what a question checks.
type Type uint8

// The types of questions.
const (
	Authorize Type = iota // the user is active, a role permits the operation, and the credits suffice
	Permit                // the user is active, and a role permits the operation
	Afford                // the credits suffice
	Price                 // the operation has a cost; there is no user
)

// ChecksRoles reports whether the question reads the status and the roles of the user, and the
// plan.
func (t Type) ChecksRoles() bool { return t == Authorize || t == Permit }

// ChecksCost reports whether the question reads the cost of the operation.
func (t Type) ChecksCost() bool { return t != Permit }

// ChecksBalance reports whether the question reads the balance of the payer.
func (t Type) ChecksBalance() bool { return t == Authorize || t == Afford }

// Question asks about an operation and a user of a tenant.
type Question struct {
	Type                    Type
	Tenant, Operation, User string
	Quantity                Quantity
}

// MinRules returns the oldest version of the rules that understands the question; see
// [Options.MinRules]. Version 1 ignores a quantity.
func (q *Question) MinRules() uint32 {
	if q.Quantity == (Quantity{}) || !q.Type.ChecksCost() {
		return 0
	}
	return 2
}

// ForUser asks whether a user may run an operation.
func ForUser(tenant, operation, user string, skipCredits bool) Question {
	q := Question{Type: Authorize, Tenant: tenant, Operation: operation, User: user}
	if skipCredits {
		q.Type = Permit
	}
	return q
}

// ForCredits asks what an operation costs and, unless user is empty, whether the user can pay.
func ForCredits(tenant, operation, user string) Question {
	q := Question{Type: Afford, Tenant: tenant, Operation: operation, User: user}
	if user == "" {
		q.Type = Price
	}
	return q
}

// A reason begins with one of these codes. A colon and a text for people follow.
const (
	UserUnknown   = "user_unknown"
	UserInactive  = "user_inactive"
	NotPermitted  = "operation_not_permitted"
	RoleUnknown   = "role_unknown"
	NotInPlan     = "not_in_plan"
	NotConfigured = "operation_not_configured"
	NoBalance     = "balance_unknown"
	TooFewCredits = "credits_insufficient" //nolint:gosec // a reason, not a credential
)

// IsAboutCredits reports whether a reason concerns the cost or the balance.
func IsAboutCredits(reason string) bool {
	code, _, _ := strings.Cut(reason, ":")
	return code == NotConfigured || code == NoBalance || code == TooFewCredits
}

// Verdict answers a question.
type Verdict struct {
	// Reasons has every reason for a no. One about the user's status comes first.
	Reasons []string
	// Cost and Available are decimal numbers with the digits that the origin sent. Each is empty if
	// the question does not read it, or if the item does not exist. With a quantity, Cost is the
	// total.
	Cost, Available string
}

// ForUnknownUser returns the verdict whose only reason is that a user has no status.
func ForUnknownUser(user string) (v Verdict) {
	v.denyNaming(UserUnknown, "the origin has no user-status", user)
	return v
}

// Allowed reports whether the answer is yes.
func (v *Verdict) Allowed() bool { return len(v.Reasons) == 0 }

// Text returns the text of the first reason with a code, or "".
func (v *Verdict) Text(code string) string {
	for _, reason := range v.Reasons {
		if c, text, _ := strings.Cut(reason, ": "); c == code {
			return text
		}
	}
	return ""
}

// UnusableError means that a document lacks a field, or that the field has a wrong value.
type UnusableError struct{ Kind, Key, Field string }

func (e *UnusableError) Error() string {
	return fmt.Sprintf("%s %q has no usable %s", e.Kind, e.Key, e.Field)
}

// ReadFunc returns a document, or that the origin has no such item. An optional document changes
// no verdict: it only fills [Verdict.Available]. [Decide] ignores the error of such a read.
type ReadFunc func(in Input, optional bool) (document Document, exists bool, err error)

// Decide answers a question. It calls settings once, after its first read, so that a client can
// take them from the source of that document. The error is an [*UnusableError], or comes from read.
func Decide(q Question, settings func() Settings, read ReadFunc) (v Verdict, err error) {
	first := Input{KindCreditConfig, q.Operation}
	if q.Type.ChecksRoles() {
		first = Input{KindUserStatus, q.User}
	}
	document, exists, err := read(first, false)
	if err != nil {
		return v, err
	}
	c := check{Question: q, Settings: settings()}
	if q.Type.ChecksRoles() {
		err = c.permission(document, exists, read)
		if err != nil || !q.Type.ChecksCost() {
			return c.Verdict, err
		}
		document, exists, err = read(Input{KindCreditConfig, q.Operation}, false)
	}
	if err == nil {
		err = c.credits(document, exists, read)
	}
	return c.Verdict, err
}

// check is a decision in progress.
type check struct {
	Question
	Settings
	Verdict

	status user // zero if the user is unknown, or if the question checks no roles
}

// permission adds the reasons that concern the user and the plan. An unknown user has only one of
// the former.
func (c *check) permission(status Document, exists bool, read ReadFunc) (err error) {
	if !exists {
		c.Verdict = ForUnknownUser(c.User)
		return c.plan(read)
	}
	if c.status, err = status.user(c.User); err != nil {
		return err
	}
	if !c.isActive(c.status.status) {
		c.deny(UserInactive, fmt.Sprintf("the user's status is %.80q", c.status.status))
	}
	if err := c.roles(read); err != nil {
		return err
	}
	return c.plan(read)
}

// roles adds reasons unless a role permits the operation. If one does, it does not matter that
// another is unavailable or unusable, or has an exception for it.
func (c *check) roles(read ReadFunc) (failed error) {
	var unknown []string
	permitted := false
	for role := range c.status.roles.All {
		in := Input{KindRole, role}
		document, exists, err := read(in, false)
		switch {
		case permitted || err != nil:
		case exists:
			permitted, err = document.permits(in, c.Operation, c.Exceptions)
		default:
			unknown = append(unknown, role)
		}
		failed = cmp.Or(failed, err)
	}
	if permitted {
		return nil
	}
	c.denyNaming(NotPermitted, "none of the user's roles permits", c.Operation)
	for _, role := range unknown {
		c.denyNaming(RoleUnknown, "the origin has no role", role)
	}
	return failed
}

// plan adds a reason if the operation needs a plan that the tenant does not have.
func (c *check) plan(read ReadFunc) error {
	if !c.Plan {
		return nil
	}
	in := Input{KindPlan, c.Tenant}
	document, exists, err := read(in, false)
	if err != nil {
		return err
	}
	if !exists {
		c.deny(NotInPlan, "the tenant has no plan")
		return nil
	}
	covered, err := document.permits(in, c.Operation, true)
	if !covered {
		c.denyNaming(NotInPlan, "the tenant's plan does not cover", c.Operation)
	}
	return err
}

// credits adds the amounts, and the reasons that concern them.
func (c *check) credits(config Document, exists bool, read ReadFunc) error {
	cost, err := c.total(config, exists)
	if err != nil {
		return err
	}
	if c.Cost = cost.text; c.Cost == "" {
		c.denyNaming(NotConfigured, "the origin has no credit-config", c.Operation)
	}
	if c.Type == Price || (c.Type == Afford && c.Cost == "") {
		return nil
	}
	isFree := c.Cost != "" && cost.sign() == 0
	w, err := c.wallet(read, isFree)
	c.Available = w.text
	switch {
	case isFree:
	case err != nil:
		return err
	case w.missing != "":
		c.deny(NoBalance, w.missing)
	case c.Cost != "" && !w.unlimited && w.compare(cost.decimal) < 0:
		c.deny(TooFewCredits, fmt.Sprintf("%.40s credits needed, %.40s available", c.Cost, c.Available))
	}
	return nil
}

// total returns the cost of the whole quantity. Its text is empty if the operation has no cost.
func (c *check) total(config Document, exists bool) (amount, error) {
	if !exists && c.FreeUnpriced {
		return amount{text: "0"}, nil
	}
	if !exists {
		return amount{}, nil
	}
	cost, err := config.cost(c.Operation)
	if err != nil {
		return amount{}, err
	}
	total, ok := c.Quantity.of(cost)
	if !ok {
		return amount{}, &UnusableError{KindCreditConfig, c.Operation, "cost: it has too many digits"}
	}
	return total, nil
}

// wallet is the balance of the payer, or why there is none.
type wallet struct {
	balance

	missing string
}

func (c *check) wallet(read ReadFunc, optional bool) (w wallet, err error) {
	key := c.payer(&c.Question)
	if c.Payer == PayerAccount {
		if key, err = c.account(read, optional); err != nil {
			return w, err
		}
		if key == "" {
			return wallet{missing: fmt.Sprintf("the user %q has no account", c.User)}, nil
		}
	}
	document, exists, err := read(Input{KindCreditBalance, key}, optional)
	if err != nil {
		return w, err
	}
	if !exists {
		return wallet{missing: fmt.Sprintf("the origin has no credit-balance %q", key)}, nil
	}
	w.balance, err = document.balance(key, c.Unlimited)
	return w, err
}

// account returns the account of the user. It is empty for an unknown user, and for one without.
func (c *check) account(read ReadFunc, optional bool) (string, error) {
	status := c.status
	if !c.Type.ChecksRoles() {
		document, exists, err := read(Input{KindUserStatus, c.User}, optional)
		if err != nil || !exists {
			return "", err
		}
		if status, err = document.user(c.User); err != nil {
			return "", err
		}
	}
	if status.badAccount {
		return "", &UnusableError{KindUserStatus, c.User, "account"}
	}
	return status.account, nil
}

func (v *Verdict) deny(code, text string) { v.Reasons = append(v.Reasons, code+": "+text) }

// denyNaming adds a reason that ends with a quoted name. Package fmt would take as long as the rest
// of a decision, even for a name that needs no escapes.
func (v *Verdict) denyNaming(code, text, name string) {
	for i := range len(name) {
		if c := name[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			v.deny(code, text+" "+strconv.Quote(name))
			return
		}
	}
	v.Reasons = append(v.Reasons, code+": "+text+` "`+name+`"`)
}
