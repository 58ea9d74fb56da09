package decision

import (
	"slices"
	"strconv"

	"github.com/tenantry/tenantry/rpc/internal/packed"
)

// Document is an input of a decision.
type Document struct {
	// JSON must be valid. The rules ignore it if there are Fields.
	JSON []byte
	// Fields is empty, or the result of [Parse]. It saves time if many decisions read the document,
	// and changes no result.
	Fields Fields
}

// user is a user-status.
type user struct {
	status     string
	roles      packed.List // distinct
	account    string
	badAccount bool // it matters only if accounts pay
}

// balance is a credit-balance. An unlimited one may have no amount.
type balance struct {
	amount

	unlimited bool
}

// Roles returns the IDs in the value of "roles" in a user-status. They are strings or whole
// numbers. A missing or null value has no roles, and an empty or null element is no role.
func Roles(value []byte) (roles []string, ok bool) {
	roles = []string{}
	ok = eachRole(value, func(role string) { roles = append(roles, role) })
	return roles, ok
}

func eachRole(value []byte, visit func(role string)) bool {
	return isNull(value) || eachElement(value, func(element []byte) bool {
		role, ok := identifier(element)
		if role != "" {
			visit(role)
		}
		return ok
	})
}

// user returns a user-status. The error is an [*UnusableError].
func (d Document) user(key string) (user, error) {
	if d.Fields != "" {
		return d.Fields.user(), nil
	}
	var status, roles, account []byte
	eachField(d.JSON, func(name, value []byte) {
		switch string(name) {
		case "status":
			status = value
		case "roles":
			roles = value
		case "account":
			account = value
		}
	})
	text, ok := Text(status)
	if !ok {
		return user{}, &UnusableError{KindUserStatus, key, "status"}
	}
	distinct, list := make([]string, 0, 8), make([]byte, 0, 64)
	ok = eachRole(roles, func(role string) {
		if len(distinct) <= MaxRoles && !slices.Contains(distinct, role) {
			distinct, list = append(distinct, role), packed.Append(list, role)
		}
	})
	if !ok {
		return user{}, &UnusableError{KindUserStatus, key, "roles"}
	}
	if len(distinct) > MaxRoles {
		return user{}, &UnusableError{
			KindUserStatus, key, "roles: a user may have at most " + strconv.Itoa(MaxRoles),
		}
	}
	u := user{status: string(text), roles: packed.List(list)}
	if u.account, ok = identifier(account); !ok || (u.account != "" && KeyProblem(u.account) != "") {
		u.account, u.badAccount = "", true
	}
	return u, nil
}

// Roles returns the distinct roles of a user-status. It returns nil if the status is unusable.
func (d Document) Roles() []string {
	u, _ := d.user("")
	return slices.Collect(u.roles.All)
}

// Permits reports whether a role is usable, and permits an operation.
func (d Document) Permits(operation string, o Options) bool {
	isPermitted, _ := d.permits(Input{}, operation, o.Exceptions)
	return isPermitted
}

func grantFields(document []byte) (permissions, except []byte) {
	eachField(document, func(name, value []byte) {
		switch string(name) {
		case "permissions":
			permissions = value
		case "except":
			except = value
		}
	})
	return permissions, except
}

// permits reports whether a permission of a role or a plan covers an operation, and none of its
// exceptions does.
func (d Document) permits(in Input, operation string, hasExceptions bool) (bool, error) {
	if d.Fields != "" {
		permissions, except := d.Fields.grant()
		if !listCovers(permissions, operation) {
			return false, nil
		}
		return !hasExceptions || !listExcepts(except, operation), nil
	}
	permissions, except := grantFields(d.JSON)
	isCovered, ok := anyCovers(permissions, operation)
	if !ok {
		return false, &UnusableError{in.Kind, in.Key, "permissions"}
	}
	if !hasExceptions || isNull(except) {
		return isCovered, nil
	}
	ok = eachName(except, func(exception []byte) {
		isCovered = isCovered && !excepts(string(exception), operation)
	})
	if !ok {
		return false, &UnusableError{in.Kind, in.Key, "except"}
	}
	return isCovered, nil
}

func listCovers(permissions packed.List, operation string) bool {
	for permission := range permissions.All {
		if covers(permission, operation) {
			return true
		}
	}
	return false
}

// anyCovers reports whether an element of a JSON array of strings covers an operation.
func anyCovers(array []byte, operation string) (isCovered, ok bool) {
	ok = eachName(array, func(permission []byte) {
		isCovered = isCovered || covers(permission, operation)
	})
	return isCovered, ok
}

// covers reports whether a permission covers an operation. A "*" at its end stands for any text.
func covers[T string | []byte](permission T, operation string) bool {
	if n := len(permission) - 1; n >= 0 && permission[n] == '*' {
		permission, operation = permission[:n], operation[:min(n, len(operation))]
	}
	return string(permission) == operation
}

// Amount returns the number in a credit-config or a credit-balance, with the digits that the origin
// sent. The error is an [*UnusableError].
func Amount(kind, key string, document []byte) (string, error) {
	d := Document{JSON: document}
	if kind == KindCreditBalance {
		b, err := d.balance(key, false)
		return b.text, err
	}
	cost, err := d.cost(key)
	return cost.text, err
}

func (d Document) cost(operation string) (amount, error) {
	if d.Fields != "" {
		var b balance
		b.unpack(d.Fields)
		return b.amount, nil
	}
	cost, ok := parseAmount(Field(d.JSON, "cost"))
	if !ok {
		return amount{}, &UnusableError{KindCreditConfig, operation, "cost"}
	}
	return cost, nil
}

func (d Document) balance(key string, mayBeUnlimited bool) (b balance, _ error) {
	if d.Fields != "" {
		b.unpack(d.Fields)
		b.unlimited = b.unlimited && mayBeUnlimited
		if b.text == "" && !b.unlimited {
			return balance{}, &UnusableError{KindCreditBalance, key, "availableCredits"}
		}
		return b, nil
	}
	var credits, mark []byte
	eachField(d.JSON, func(name, value []byte) {
		switch string(name) {
		case "availableCredits":
			credits = value
		case "unlimited":
			if mayBeUnlimited {
				mark = value
			}
		}
	})
	unlimited, ok := Truth(mark)
	if !ok {
		return balance{}, &UnusableError{KindCreditBalance, key, "unlimited"}
	}
	if unlimited && isNull(credits) {
		return balance{unlimited: true}, nil
	}
	available, ok := parseAmount(credits)
	if !ok {
		return balance{}, &UnusableError{KindCreditBalance, key, "availableCredits"}
	}
	return balance{available, unlimited}, nil
}

// Check returns the [*UnusableError] that a decision would get from the document, or nil.
func (d Document) Check(in Input, o Options) (err error) {
	switch in.Kind {
	case KindUserStatus:
		var u user
		if u, err = d.user(in.Key); err == nil && u.badAccount && o.Payer == PayerAccount {
			err = &UnusableError{in.Kind, in.Key, "account"}
		}
	case KindRole:
		_, err = d.permits(in, "", o.Exceptions)
	case KindPlan:
		if o.Plan {
			_, err = d.permits(in, "", true)
		}
	case KindCreditConfig:
		_, err = d.cost(in.Key)
	case KindCreditBalance:
		_, err = d.balance(in.Key, o.Unlimited)
	}
	return err
}
