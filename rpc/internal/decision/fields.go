package decision

import (
	"encoding/binary"

	"github.com/tenantry/tenantry/rpc/internal/packed"
)

// Fields are the parts of a document that the rules read, in one string. A client keeps them
// beside the document, and the rules read them without an allocation.
type Fields string

// Parse returns the fields of a document, for all settings. They are empty if the kind is no
// input, or if a part of the document is unusable.
func Parse(kind string, document []byte) Fields {
	d := Document{JSON: document}
	switch kind {
	case KindUserStatus:
		if u, err := d.user(""); err == nil {
			return u.pack()
		}
	case KindRole, KindPlan:
		return packGrant(document)
	case KindCreditConfig:
		if cost, err := d.cost(""); err == nil {
			return (&balance{amount: cost}).pack()
		}
	case KindCreditBalance:
		if b, err := d.balance("", true); err == nil {
			return b.pack()
		}
	}
	return ""
}

func (u *user) pack() Fields {
	list := packed.Append([]byte{flag(u.badAccount)}, u.status)
	return Fields(packed.Append(list, u.account)) + Fields(u.roles)
}

func (f Fields) user() (u user) {
	u.badAccount = f[0] != 0
	u.status, u.roles = packed.List(f[1:]).Cut()
	u.account, u.roles = u.roles.Cut()
	return u
}

// packGrant returns the fields of a role or a plan.
func packGrant(document []byte) Fields {
	permissions, except := grantFields(document)
	var list []byte
	add := func(text []byte) { list = packed.Append(list, text) }
	if !eachName(permissions, add) {
		return ""
	}
	list = packed.Append(nil, list)
	if !isNull(except) && !eachName(except, add) {
		return ""
	}
	return Fields(list)
}

func (f Fields) grant() (permissions, except packed.List) {
	first, except := packed.List(f).Cut()
	return packed.List(first), except
}

// pack also serves for a cost.
func (b *balance) pack() Fields {
	list := []byte{flag(b.unlimited), flag(b.negative)}
	list = packed.Append(list, b.text)
	list = packed.Append(list, b.digits)
	return Fields(binary.AppendVarint(list, b.exponent))
}

// unpack fills b in place, because copies of it would take longer than the rest.
func (b *balance) unpack(f Fields) {
	b.unlimited, b.negative = f[0] != 0, f[1] != 0
	rest := packed.List(f[2:])
	b.text, rest = rest.Cut()
	b.digits, rest = rest.Cut()
	b.exponent, _ = binary.Varint([]byte(rest))
}

func flag(isSet bool) byte {
	if isSet {
		return 1
	}
	return 0
}
