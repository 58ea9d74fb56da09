package tokens

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/atomicfile"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// Entry returns the token as an element of the list in the file. Each line begins with indent.
func (t *Token) Entry(indent string) string {
	var text strings.Builder
	_ = strictyaml.Encode(&text, t, false) // a strings.Builder never fails
	lines := strings.TrimSuffix(text.String(), "\n")
	return indent + "- " + strings.ReplaceAll(lines, "\n", "\n"+indent+"  ") + "\n"
}

// Append adds a token to a file, and keeps its text.
func Append(file string, t *Token) error {
	return atomicfile.Edit(file, func(old []byte) ([]byte, error) {
		text, err := insert(file, string(usertext.UTF8(old)), t)
		return []byte(text), err
	})
}

// insert returns the text of a file with one more token at its end.
func insert(file, text string, t *Token) (string, error) {
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	document := strictyaml.Parse(file, []byte(text))
	if document.Root == nil && document.Err() == nil {
		return text + "tokens:\n" + t.Entry("  "), nil // the file is empty or has only comments
	}
	f, err := Parse(file, []byte(text))
	if err != nil {
		return "", err
	}
	for i := range f.Tokens {
		if f.Tokens[i].Name == t.Name {
			return "", fmt.Errorf("%s already has a token named %s; choose another name", file, t.Name)
		}
	}
	list, indent := strictyaml.Member(document.Root, "tokens"), "  "
	if len(list.Content) == 0 {
		text = regexp.MustCompile(`(?m)^tokens:\s*\[\s*\]`).ReplaceAllString(text, "tokens:")
	} else {
		indent = strings.Repeat(" ", list.Column-1)
	}
	text += t.Entry(indent)
	if with, err := Parse(file, []byte(text)); err != nil || len(with.Tokens) != len(f.Tokens)+1 {
		return "", fmt.Errorf("cannot add a line to the list in %s; begin each token on a new line "+
			"with a dash", file)
	}
	return text, nil
}
