package decision

import (
	"slices"
	"strings"
)

// Item is the state of an input. The zero value is unknown.
type Item struct {
	JSON   []byte
	Absent bool
}

// Widens reports whether a new state of an input may allow a request that the earlier one does not,
// whatever the other inputs are. It never misses a grant, but may report one that does not exist.
// An unknown or unusable state allows nothing.
func (s *Settings) Widens(kind string, before, after Item) bool {
	switch kind {
	case KindUserStatus:
		return s.widensStatus(before, after)
	case KindRole:
		return widensGrant(before, after, s.Exceptions)
	case KindPlan:
		return widensGrant(before, after, true)
	case KindCreditConfig:
		return s.widensPrice(before, after)
	case KindCreditBalance:
		return s.widensBalance(before, after)
	}
	return false
}

func (i Item) document() Document { return Document{JSON: i.JSON} }

func (s *Settings) widensStatus(before, after Item) bool {
	next, err := after.document().user("")
	if err != nil {
		return false
	}
	old, err := before.document().user("")
	// A question about credits alone reads the account of an inactive user too.
	if s.Payer == PayerAccount && next.account != "" && next.account != old.account {
		return true
	}
	if !s.isActive(next.status) {
		return false
	}
	if err != nil || !s.isActive(old.status) {
		return true
	}
	had := slices.Collect(old.roles.All)
	for role := range next.roles.All {
		if !slices.Contains(had, role) {
			return true
		}
	}
	return false
}

// grant is a role or a plan. An unusable one has no permissions.
type grant struct{ permissions, except []string }

func parseGrant(i Item, hasExceptions bool) (g grant) {
	permissions, except := grantFields(i.JSON)
	var ok bool
	g.permissions, ok = Names(permissions)
	if ok && hasExceptions && !isNull(except) {
		g.except, ok = Names(except)
	}
	if !ok {
		return grant{}
	}
	return g
}

func widensGrant(before, after Item, hasExceptions bool) bool {
	old, next := parseGrant(before, hasExceptions), parseGrant(after, hasExceptions)
	if len(next.permissions) == 0 {
		return false
	}
	slices.Sort(next.except)
	for _, exception := range old.except {
		if _, stays := slices.BinarySearch(next.except, exception); !stays {
			return true
		}
	}
	slices.Sort(old.permissions)
	patterns := slices.DeleteFunc(slices.Clone(old.permissions),
		func(permission string) bool { return !strings.HasSuffix(permission, "*") })
	return slices.ContainsFunc(next.permissions, func(permission string) bool {
		_, isOld := slices.BinarySearch(old.permissions, permission)
		prefix := strings.TrimSuffix(permission, "*") // of each operation that it covers
		return !isOld && !slices.ContainsFunc(patterns, func(p string) bool { return covers(p, prefix) })
	})
}

func (s *Settings) widensPrice(before, after Item) bool {
	next, ok := s.price(after)
	if !ok {
		return false
	}
	old, ok := s.price(before)
	switch {
	case !ok:
		return true
	case old.isFree() || next.isFree(): // a free operation needs no balance at all
		return !old.isFree()
	}
	return next.compare(old.decimal) < 0
}

// price returns the cost of an operation, and reports whether it has one.
func (s *Settings) price(i Item) (cost amount, ok bool) {
	if i.Absent {
		return amount{text: "0"}, s.FreeUnpriced
	}
	cost, err := i.document().cost("")
	return cost, err == nil
}

func (s *Settings) widensBalance(before, after Item) bool {
	next, err := after.document().balance("", s.Unlimited)
	if err != nil {
		return false
	}
	old, err := before.document().balance("", s.Unlimited)
	switch {
	case err != nil:
		return true
	case old.unlimited || next.unlimited:
		return !old.unlimited
	}
	return next.compare(old.decimal) > 0
}
