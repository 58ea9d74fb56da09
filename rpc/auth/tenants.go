package auth

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// maxNameBytes is the length of the longest tenant name.
const maxNameBytes = 64

// Tenants is a set of tenants, defined by patterns. The zero value is empty. It is immutable.
type Tenants struct {
	all bool
	// exact and prefixes are sorted. No prefix begins with another.
	exact, prefixes []string
}

// AllTenants returns the set of all tenants.
func AllTenants() Tenants { return Tenants{all: true} }

// ParseTenants returns the tenants that match any of the patterns. A pattern is an exact name, a
// prefix followed by "*", or "*" for all tenants.
func ParseTenants(patterns []string) (Tenants, error) {
	var t Tenants
	for _, p := range patterns {
		if err := CheckPattern(p); err != nil {
			return Tenants{}, err
		}
		prefix, isPrefix := strings.CutSuffix(p, "*")
		switch {
		case p == "*":
			t.all = true
		case isPrefix:
			t.prefixes = append(t.prefixes, prefix)
		default:
			t.exact = append(t.exact, p)
		}
	}
	slices.Sort(t.exact)
	slices.Sort(t.prefixes)
	t.exact = slices.Compact(t.exact)
	t.prefixes = withoutCovered(t.prefixes)
	return t, nil
}

// withoutCovered removes the prefixes that begin with another. They follow it, because the list is
// sorted.
func withoutCovered(sorted []string) []string {
	var kept []string
	for _, p := range sorted {
		if n := len(kept); n == 0 || !strings.HasPrefix(p, kept[n-1]) {
			kept = append(kept, p)
		}
	}
	return kept
}

// CheckPattern reports why a pattern of [ParseTenants] is invalid.
func CheckPattern(pattern string) error {
	name, _ := strings.CutSuffix(pattern, "*")
	invalid := strings.ContainsFunc(name, func(c rune) bool {
		return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' ||
			c == '.' || c == '_' || c == '-')
	})
	switch {
	case pattern == "":
		return errors.New("is empty; write the name of a tenant")
	case invalid || len(name) > maxNameBytes || pattern == "." || pattern == "..":
		return fmt.Errorf("%.70q is neither a tenant nor a pattern; write 1 to 64 letters, digits, "+
			"'.', '_', and '-', and end a prefix with *", pattern)
	}
	return nil
}

// Contains reports whether the tenant is in the set.
func (t *Tenants) Contains(tenant string) bool {
	if t.all {
		return true
	}
	if _, ok := slices.BinarySearch(t.exact, tenant); ok {
		return true
	}
	// The only prefix that can match is the last one that is not greater than the tenant. A prefix
	// between the two would begin with the matching one.
	i, ok := slices.BinarySearch(t.prefixes, tenant)
	return ok || i > 0 && strings.HasPrefix(tenant, t.prefixes[i-1])
}

// Patterns returns patterns from which [ParseTenants] builds the same set.
func (t *Tenants) Patterns() []string {
	if t.all {
		return []string{"*"}
	}
	patterns := slices.Clone(t.exact)
	for _, prefix := range t.prefixes {
		patterns = append(patterns, prefix+"*")
	}
	return patterns
}

func (t *Tenants) equal(other *Tenants) bool {
	return t.all == other.all && slices.Equal(t.exact, other.exact) &&
		slices.Equal(t.prefixes, other.prefixes)
}

// All reports whether the set has all tenants by the pattern "*".
func (t *Tenants) All() bool { return t.all }

// Single returns the only tenant of the set. It is empty if the set has several, none, or a
// pattern.
func (t *Tenants) Single() string {
	if t.all || len(t.prefixes) > 0 || len(t.exact) != 1 {
		return ""
	}
	return t.exact[0]
}
