package decision

import (
	"strconv"

	"github.com/tenantry/tenantry/rpc/internal/packed"
)

// Parse returns the fields of a document, for all settings. The JSON must be valid. They are empty
// only if the kind is no input.
func Parse(kind string, document []byte) Fields {
	switch kind {
	case KindUserStatus:
		return parseUser(document)
	case KindRole, KindPlan:
		return parseGrant(document)
	case KindCreditConfig:
		return parseCost(document)
	case KindCreditBalance:
		return parseBalance(document)
	}
	return ""
}

// usualFields is room for the fields of most documents, on the stack.
const usualFields = 128

func unusable(member string) Fields { return Fields(packed.Append(nil, member)) }

// appendUnusable begins the fields of a document with a member that matters only under some
// settings.
func appendUnusable(list []byte, member string, isUsable bool) []byte {
	if isUsable {
		member = ""
	}
	return packed.Append(list, member)
}

func parseUser(document []byte) Fields {
	var status, roles, account []byte
	eachField(document, func(name, value []byte) {
		switch string(name) {
		case "status":
			status = value
		case "roles":
			roles = value
		case memberAccount:
			account = value
		}
	})
	text, ok := Text(status)
	if !ok {
		return unusable("status")
	}
	id, ok := identifier(account)
	if id != "" && KeyProblem(id) != "" {
		id, ok = "", false
	}
	list := appendUnusable(make([]byte, 0, usualFields), memberAccount, ok)
	list = packed.Append(list, text)
	list = packed.Append(list, id)

	seen := make(map[string]bool)
	ok = eachRole(roles, func(role string) {
		if len(seen) <= MaxRoles && !seen[role] {
			seen[role], list = true, packed.Append(list, role)
		}
	})
	switch {
	case !ok:
		return unusable("roles")
	case len(seen) > MaxRoles:
		return unusable("roles: a user may have at most " + strconv.Itoa(MaxRoles))
	}
	return Fields(list)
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

func parseGrant(document []byte) Fields {
	var permissions, except []byte
	eachField(document, func(name, value []byte) {
		switch string(name) {
		case "permissions":
			permissions = value
		case memberExcept:
			except = value
		}
	})
	names, ok := Names(permissions)
	if !ok {
		return unusable("permissions")
	}
	var excepted []string
	if !isNull(except) {
		excepted, ok = Names(except)
	}
	list := appendUnusable(make([]byte, 0, usualFields), memberExcept, ok)
	list = packed.Append(list, sortPatterns(names))
	return Fields(appendExceptions(list, excepted))
}

func parseCost(document []byte) Fields {
	cost, ok := parseAmount(Field(document, "cost"))
	if !ok {
		return unusable("cost")
	}
	return Fields(appendAmount(packed.Append(make([]byte, 0, usualFields), ""), cost))
}

func parseBalance(document []byte) Fields {
	var credits, mark []byte
	eachField(document, func(name, value []byte) {
		switch string(name) {
		case "availableCredits":
			credits = value
		case memberUnlimited:
			mark = value
		}
	})
	isUnlimited, ok := Truth(mark)
	list := appendUnusable(make([]byte, 0, usualFields), memberUnlimited, ok)
	available, ok := parseAmount(credits)
	if !ok {
		// An unlimited balance may lack its credits, but they must not be wrong.
		available, isUnlimited = amount{}, isUnlimited && isNull(credits)
	}
	return Fields(appendAmount(append(list, flag(isUnlimited)), available))
}
