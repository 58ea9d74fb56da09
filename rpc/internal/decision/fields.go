package decision

import (
	"encoding/binary"

	"github.com/tenantry/tenantry/rpc/internal/packed"
)

// Fields are the parts of a document that the rules read, in one string. Nodes and clients keep
// them beside the document, so a decision parses nothing.
//
// They are a [packed.List]. Its first text names the member that is unusable, or is empty.
type Fields string

// These members matter only under some settings. So the fields have the rest of their document,
// even if one of them is unusable.
const (
	memberAccount   = "account"
	memberExcept    = "except"
	memberUnlimited = "unlimited"
)

// open returns the texts after the first. The error is an [*UnusableError], unless only the ignored
// member is unusable.
func (f Fields) open(in Input, ignored string) (packed.List, error) {
	if f == "" { // an absent item
		return "", &UnusableError{in.Kind, in.Key, "value"}
	}
	unusable, rest := packed.List(f).Cut()
	if unusable != "" && unusable != ignored {
		return "", &UnusableError{in.Kind, in.Key, unusable}
	}
	return rest, nil
}

// Check returns the [*UnusableError] that a decision would get from the fields, or nil.
func (f Fields) Check(in Input, o Options) (err error) {
	switch in.Kind {
	case KindUserStatus:
		if _, err = f.user(in.Key); err == nil && o.Payer == PayerAccount {
			_, err = f.account(in.Key)
		}
	case KindRole:
		_, err = f.grant(in, o.Exceptions)
	case KindPlan:
		if o.Plan {
			_, err = f.grant(in, true)
		}
	case KindCreditConfig:
		_, err = f.cost(in.Key)
	case KindCreditBalance:
		_, err = f.balance(in.Key, o.Unlimited)
	}
	return err
}

// user is a user-status.
type user struct {
	status  string
	account string      // empty if it is missing or unusable
	roles   packed.List // distinct
}

func (f Fields) user(key string) (u user, _ error) {
	rest, err := f.open(Input{KindUserStatus, key}, memberAccount)
	if err != nil {
		return u, err
	}
	u.status, rest = rest.Cut()
	u.account, u.roles = rest.Cut()
	return u, nil
}

// account returns the account in a user-status, and fails if that is unusable.
func (f Fields) account(key string) (string, error) {
	if _, err := f.open(Input{KindUserStatus, key}, ""); err != nil {
		return "", err
	}
	u, err := f.user(key)
	return u.account, err
}

// grant is a role or a plan.
type grant struct {
	permissions sorted
	exceptions  exceptions
}

func (f Fields) grant(in Input, hasExceptions bool) (g grant, _ error) {
	ignored := memberExcept
	if hasExceptions {
		ignored = ""
	}
	rest, err := f.open(in, ignored)
	if err != nil {
		return g, err
	}
	permissions, rest := rest.Cut()
	g.permissions = sorted(permissions)
	if hasExceptions {
		g.exceptions = exceptions(rest)
	}
	return g, nil
}

// permits reports whether a permission of a role or a plan covers an operation, and none of its
// exceptions does.
func (f Fields) permits(in Input, operation string, hasExceptions bool) (bool, error) {
	g, err := f.grant(in, hasExceptions)
	return g.permissions.covers(operation) && !g.exceptions.cover(operation), err
}

// balance is a credit-balance. An unlimited one may have no amount.
type balance struct {
	amount

	unlimited bool
}

func (f Fields) balance(key string, mayBeUnlimited bool) (b balance, _ error) {
	ignored := memberUnlimited
	if mayBeUnlimited {
		ignored = ""
	}
	rest, err := f.open(Input{KindCreditBalance, key}, ignored)
	if err != nil {
		return b, err
	}
	b.unlimited = rest[0] != 0 && mayBeUnlimited
	unpackAmount(rest[1:], &b.amount)
	if b.text == "" && !b.unlimited {
		return balance{}, &UnusableError{KindCreditBalance, key, "availableCredits"}
	}
	return b, nil
}

func (f Fields) cost(operation string) (cost amount, _ error) {
	rest, err := f.open(Input{KindCreditConfig, operation}, "")
	if err == nil {
		unpackAmount(rest, &cost)
	}
	return cost, err
}

// Amount returns the number in a credit-config or a credit-balance, with the digits that the origin
// sent. The error is an [*UnusableError].
func Amount(kind, key string, document []byte) (string, error) {
	f := Parse(kind, document)
	if kind == KindCreditBalance {
		b, err := f.balance(key, false)
		return b.text, err
	}
	cost, err := f.cost(key)
	return cost.text, err
}

func appendAmount(list []byte, a amount) []byte {
	list = append(list, flag(a.negative))
	list = packed.Append(list, a.text)
	list = packed.Append(list, a.digits)
	return binary.AppendVarint(list, a.exponent)
}

// unpackAmount fills a in place, because copies of it would take longer than the rest.
func unpackAmount(list packed.List, a *amount) {
	a.negative = list[0] != 0
	a.text, list = list[1:].Cut()
	a.digits, list = list.Cut()
	a.exponent, _ = binary.Varint([]byte(list))
}

func flag(isSet bool) byte {
	if isSet {
		return 1
	}
	return 0
}
