package peers

import (
	"slices"
	"strings"
)

// SpellingHeader contains the [Spelling] of the calling node.
const SpellingHeader = "Tenantry-Peer-Spelling"

// Spelling says how a node folds tenants and keys, such as "lower role=upper". A client sends the
// empty one.
//
// A name means different items to nodes with different spellings. To a node that folds, "acme"
// includes the rows of "Acme". To a node with exact names, it does not.
type Spelling string

// NewSpelling returns the spelling of a node. Each case is a word, such as "exact" or "lower". Keys
// has the case of each kind that folds its keys.
func NewSpelling(tenants string, keys map[string]string) Spelling {
	words := []string{tenants}
	for kind, keyCase := range keys {
		words = append(words, kind+"="+keyCase)
	}
	slices.Sort(words[1:])
	return Spelling(strings.Join(words, " "))
}

// Compare reports whether two spellings differ in their tenants, and returns the kinds whose keys
// differ.
func (s Spelling) Compare(other Spelling) (tenants bool, kinds []string) {
	ours, theirs := strings.Split(string(s), " "), strings.Split(string(other), " ")
	for _, word := range slices.Concat(ours[1:], theirs[1:]) {
		if !slices.Contains(ours, word) || !slices.Contains(theirs, word) {
			kind, _, _ := strings.Cut(word, "=")
			kinds = append(kinds, kind)
		}
	}
	return ours[0] != theirs[0], kinds
}
