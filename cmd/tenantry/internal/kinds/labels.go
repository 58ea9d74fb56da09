package kinds

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file finds the names that an operator has probably meant.

// Column is a column of a query.
type Column struct {
	Label string
	// MayBeList is set for an array, and for JSON.
	MayBeList bool
}

// CheckLabels returns the labels of the columns that the kind drops. It fails if one of them
// resembles a missing member: a query with "deny as excpet" runs, but excepts nothing.
func (k *Kind) CheckLabels(columns []Column) (dropped []string, err error) {
	read, isAll := k.spec.documentMembers()
	if isAll && !k.spec.grantsPermissions() {
		return nil, nil
	}
	if isAll {
		read = []string{exceptMember}
	}
	missing := slices.DeleteFunc(slices.Clone(read), func(member string) bool {
		return slices.ContainsFunc(columns, func(c Column) bool { return c.Label == member })
	})
	for _, c := range columns {
		if c.Label == "tenant" || c.Label == "key" || slices.Contains(read, c.Label) {
			continue
		}
		isUnreadList := c.MayBeList && !isAll // clients have their own words in a whole document
		for _, member := range missing {
			if IsTypo(c.Label, member) || (isUnreadList && standsFor(c.Label, member)) {
				return nil, fmt.Errorf("the column %q has no effect, and %q is missing; alias it as %[2]q, "+
					"or remove it", c.Label, member)
			}
		}
		if !isAll {
			dropped = append(dropped, c.Label)
		}
	}
	return dropped, nil
}

var (
	// narrowing matches except, its usual misspellings, and other words for it.
	narrowing = regexp.MustCompile(`(?i)^(exc|exep|expect$|den[iy]|forbid)`)
	// narrowingList matches further names that mean the same for a list.
	narrowingList = regexp.MustCompile(`^ecx|except|^(blocked|(dis|not)allowed|prohibited|revoked)$`)
	// unlabeled matches the names that PostgreSQL gives an expression without a label.
	unlabeled = regexp.MustCompile(`^(array(_\w+)?|\w+_to_array|jsonb?_agg|case|coalesce|\?column\?)$`)
)

// standsFor reports whether the label of a list means a member.
func standsFor(label, member string) bool {
	isUnlabeled := unlabeled.MatchString(label)
	word := letters(label)
	switch member {
	case exceptMember:
		return isUnlabeled || narrowing.MatchString(word) || narrowingList.MatchString(word)
	case "roles":
		return isUnlabeled || strings.Contains(word, "role") || word == "groups"
	case "permissions":
		return isUnlabeled || strings.HasPrefix(word, "perm")
	}
	return false
}

// IsTypo reports whether two names differ only in case and separators, and then at most in one
// letter or in the order of the letters. Two wrong letters would turn account into amount.
func IsTypo(name, meant string) bool {
	const minLetters = 4 // shorter names, such as id and ip, differ on purpose
	a := []rune(letters(name))
	b := []rune(letters(meant))
	if len(b) < minLetters {
		return slices.Equal(a, b)
	}
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a = a[1:]
		b = b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a = a[:len(a)-1]
		b = b[:len(b)-1]
	}
	slices.Sort(a)
	slices.Sort(b)
	return max(len(a), len(b)) <= 1 || slices.Equal(a, b)
}

// letters returns a name in lowercase, without separators.
func letters(name string) string {
	return strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name))
}
