package decision

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// scanPermits applies the rules of a role to one text after the other.
func scanPermits(permissions, except []string, operation string) bool {
	isCovering := func(permission string) bool {
		prefix, isWildcard := strings.CutSuffix(permission, "*")
		return permission == operation || (isWildcard && strings.HasPrefix(operation, prefix))
	}
	isExcepting := func(meaning string) bool {
		pattern, mayContinue := strings.CutPrefix(meaning, mayContinueName)
		return (!mayContinue || !strings.Contains(operation, " ")) && matches(pattern, plain(operation))
	}
	for _, exception := range except {
		if slices.ContainsFunc(meanings(exception), isExcepting) {
			return false
		}
	}
	return slices.ContainsFunc(permissions, isCovering)
}

func parseRole(permissions, except []string) Fields {
	document, _ := json.Marshal(map[string][]string{"permissions": permissions, "except": except})
	return Parse(KindRole, document)
}

// The signs of these names sort on both sides of the star, and some need an escape in JSON.
const (
	anyPermission = `[ab!"é😀*]{1,3}\*?|\*?`
	anyException  = `[abA!é* ,]{2,4}`
	anyOperation  = `[abA!"é😀* ]{1,4}`
)

func TestSortedFormAgreesWithAScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		permissions := rapid.SliceOfN(rapid.StringMatching(anyPermission), 0, 40).Draw(t, "permissions")
		except := rapid.SliceOfN(rapid.StringMatching(anyException), 0, 8).Draw(t, "except")
		operations := rapid.SliceOfN(rapid.StringMatching(anyOperation), 20, 20).Draw(t, "operations")
		for _, name := range slices.Concat(permissions, except) {
			operations = append(operations, name, name+"a", strings.ReplaceAll(name, "*", ""))
		}
		role := parseRole(permissions, except)
		for _, operation := range operations {
			with, _ := role.permits(Input{}, operation, true)
			without, _ := role.permits(Input{}, operation, false)
			if with != scanPermits(permissions, except, operation) ||
				without != scanPermits(permissions, nil, operation) {
				t.Fatalf("%q: got %v, and %v without exceptions", operation, with, without)
			}
		}
	})
}

// FuzzParse reads the fields of any document in each way. Invalid JSON must not panic either.
func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"permissions":["a*","ab",null,""],"except":["A b","*.x, y"]}`), "ab")
	f.Add([]byte(`{"status":"active","roles":["a",1,"a"],"account":7}`), "")
	f.Add([]byte(`{"cost":"1.50","availableCredits":-1e3,"unlimited":"t"}`), "")
	f.Fuzz(func(t *testing.T, document []byte, operation string) {
		var s Settings
		s.Options = Options{Payer: PayerAccount, Plan: true, Exceptions: true, Unlimited: true}
		for _, kind := range InputKinds() {
			item := Item{Fields: Parse(kind, document)}
			_ = item.Fields.Check(Input{Kind: kind}, s.Options)
			if item.Fields == "" || s.Widens(kind, item, item) {
				t.Fatalf("a %s has no fields, or widens itself", kind)
			}
		}
		got, err := Parse(KindRole, document).permits(Input{}, operation, true)
		permissions, _ := Names(Field(document, "permissions"))
		except, _ := Names(Field(document, "except"))
		if err == nil && got != scanPermits(permissions, except, operation) {
			t.Fatalf("got %v", got)
		}
	})
}
