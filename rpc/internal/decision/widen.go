package decision

import "slices"

// Item is the state of an input. The zero value is unknown.
type Item struct {
	Fields Fields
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

func (s *Settings) widensStatus(before, after Item) bool {
	next, err := after.Fields.user("")
	if err != nil {
		return false
	}
	old, err := before.Fields.user("")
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
	had := old.roles.Texts()
	for role := range next.roles.All {
		if !slices.Contains(had, role) {
			return true
		}
	}
	return false
}

// widensGrant compares two roles or plans. An unusable one has no permissions.
func widensGrant(before, after Item, hasExceptions bool) bool {
	old, _ := before.Fields.grant(Input{}, hasExceptions)
	next, _ := after.Fields.grant(Input{}, hasExceptions)
	if next.permissions == "" {
		return false
	}
	return !old.permissions.includes(next.permissions) || !next.exceptions.include(old.exceptions)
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
	cost, err := i.Fields.cost("")
	return cost, err == nil
}

func (s *Settings) widensBalance(before, after Item) bool {
	next, err := after.Fields.balance("", s.Unlimited)
	if err != nil {
		return false
	}
	old, err := before.Fields.balance("", s.Unlimited)
	switch {
	case err != nil:
		return true
	case old.unlimited || next.unlimited:
		return !old.unlimited
	}
	return next.compare(old.decimal) > 0
}
