package kinds

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file judges the documents that an operator writes, as items or as the columns of a query.

// Value returns the canonical value of a document, or why a node could not use it.
func (k *Kind) Value(tenant, key string, doc []byte) ([]byte, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	_, value, _, _, err := reading{k, subject{tenant, key}}.Map(doc) //nolint:dogsled // only the value
	if err == nil {
		return value, nil
	}
	read, _ := k.spec.documentMembers()
	for _, example := range []string{
		"permissions: [docs.read]", "status: active, roles: [member]", "creditCost: 2.5",
		"availableCredits: 100",
	} {
		if name, _, _ := strings.Cut(example, ":"); slices.Contains(read, name) {
			return nil, fmt.Errorf("%w; write a document such as {%s}", err, example)
		}
	}
	return nil, err
}

// Unread returns the rest of a sentence about a member that the kind drops, or "". It also reports
// whether the member seems meant to narrow access.
func (k *Kind) Unread(member string) (text string, widens bool) {
	read, isAll := k.spec.documentMembers()
	if isAll || slices.Contains(read, member) {
		return "", false
	}
	text = fmt.Sprintf("has no effect, because the kind reads only %s; correct or remove it, or add "+
		"it to document.value", strings.Join(read, ", "))
	narrows := narrowing.MatchString(member) || IsTypo(member, exceptMember)
	return text, k.spec.grantsPermissions() && narrows
}

// DocumentMembers returns the members of a document that the kind reads by name.
func (k *Kind) DocumentMembers() []string { return k.document.members }

var documentMember = regexp.MustCompile(`\bdoc\b(?:\.\??(\w+)|\[\??["']([^"']+)["']\])?`)

// documentMembers returns the members of a document that the kind reads, and whether it may read
// any.
func (spec *kindSpec) documentMembers() (names []string, isAll bool) {
	names, isAll = spec.Document.members()
	if spec.addsExceptionsOfDocuments() {
		names = append(names, exceptMember)
	}
	return names, isAll
}

// members is [kindSpec.documentMembers] for the expressions alone.
func (d *documentSpec) members() (names []string, isAll bool) {
	names = membersRead(documentMember, d.Value, d.Valid, d.Value.Single, d.Version)
	return names, !d.Value.given() || slices.Contains(names, "")
}
