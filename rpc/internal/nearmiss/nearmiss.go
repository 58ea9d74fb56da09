package nearmiss

import (
	"regexp"
	"strings"
	"unicode"
)

// Misspells reports whether a name is the right one, apart from case and punctuation. It may also
// contain the right name, be its beginning, or have one typing error.
func Misspells(name, right string) bool {
	a, b := letters(name), letters(right)
	if right == "current" || right == "acceptStale" { // currentPage and accept are other names
		return isTypo([]rune(a), []rune(b))
	}
	return strings.Contains(a, b) || len(a) >= 4 && strings.HasPrefix(b, a) ||
		isTypo([]rune(a), []rune(b))
}

// Equal reports whether two names differ only in case and punctuation.
func Equal(a, b string) bool { return letters(a) == letters(b) }

var (
	wordBoundary = regexp.MustCompile(`([a-z])([A-Z])`)
	nonLetters   = regexp.MustCompile(`[^a-z]+`)
	// userWords matches words with spaces between them. A short word counts only alone, so that
	// "request id" and "subscription" are no users.
	userWords = regexp.MustCompile(`user|usr|^(u|u id|id|ids|uuid|guid|for|as|who|me)$|` +
		`\b(uid|sub|subject|principal|upn|oid|login|e?mail|identity|member|account|acct|customer|cust|` +
		`person|employee|contact|profile|owner|actor|caller|payer)(id|name|uuid)?s?\b`)
	// quantityWords has no words such as count or amount, which callers have long sent with other
	// meanings.
	quantityWords = regexp.MustCompile(`\b(qty|qnty|quantities)\b`)
)

// MayMean reports whether a name may stand for the right one. It misspells it, or is another word
// for userId or quantity, such as member_id or qty.
func MayMean(name, right string) bool {
	words := strings.ToLower(wordBoundary.ReplaceAllString(name, "$1 $2"))
	words = strings.TrimSpace(nonLetters.ReplaceAllString(words, " "))
	return Misspells(name, right) ||
		(right == "userId" && userWords.MatchString(words)) ||
		(right == "quantity" && quantityWords.MatchString(words))
}

func letters(name string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsLetter(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
}

// isTypo reports whether two words differ in at most one letter, or in the order of two neighbors.
func isTypo(a, b []rune) bool {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	swapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return swapped || (len(a) <= 1 && len(b) <= 1)
}
