package kinds

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file finds the names that an operator has probably meant.

// CheckLabels returns the columns of the kind's query that the kind drops. It fails if one of them
// resembles a missing member: a query with "deny as excpet" runs, but excepts nothing.
func (k *Kind) CheckLabels(labels []string) (dropped []string, err error) {
	read, isAll := k.spec.Document.members()
	isMeant := resembles
	if isAll { // clients may read any column, and have their own words
		isMeant = IsTypo
		if k.grantsPermissions() {
			read = append(read, exceptMember)
		}
	}
	for _, label := range labels {
		if label == "tenant" || label == "key" || slices.Contains(read, label) {
			continue
		}
		for _, member := range read {
			if !slices.Contains(labels, member) && isMeant(label, member) {
				return nil, fmt.Errorf("the column %q has no effect, and %q is missing; label it as %[2]q, "+
					"or remove it", label, member)
			}
		}
		if !isAll {
			dropped = append(dropped, label)
		}
	}
	return dropped, nil
}

var (
	// narrowing matches other words for except.
	narrowing = regexp.MustCompile(`(?i)^(excl?$|exc?ep|exclu(d|sion)|den[iy]|forbid)`)
	// unlabeled matches the names that PostgreSQL gives an array without a label.
	unlabeled = regexp.MustCompile(`^(array(_agg|_cat|_remove)?|coalesce|\?column\?)$`)
)

// resembles reports whether a name is a typo of a member, or another word for it.
func resembles(name, member string) bool {
	if IsTypo(name, member) {
		return true
	}
	switch member {
	case exceptMember:
		return unlabeled.MatchString(name) || narrowing.MatchString(name)
	case "roles":
		return unlabeled.MatchString(name) || strings.Contains(letters(name), "role")
	case "permissions":
		return unlabeled.MatchString(name)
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
