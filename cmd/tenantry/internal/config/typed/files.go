package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Lookalike describes a character that people mistake for a plain one, or cannot see. The cause is
// empty for all others.
func Lookalike(c rune) (cause string) {
	switch {
	case c < utf8.RuneSelf:
	case strings.ContainsRune("\u00a0\u2007\u202f", c):
		return fmt.Sprintf("a no-break space (%U); write a plain space", c)
	case unicode.Is(unicode.Zs, c):
		return fmt.Sprintf("a typographic space (%U); write a plain space", c)
	case unicode.Is(unicode.Cf, c):
		return fmt.Sprintf("an invisible character (%U); remove it", c)
	case unicode.Is(unicode.Quotation_Mark, c):
		return fmt.Sprintf(`a typographic quote (%c); write "`, c)
	case unicode.Is(unicode.Dash, c):
		return fmt.Sprintf("a typographic dash (%c); write -", c)
	}
	return ""
}

// NotUTF8 is the cause of a mistake in both YAML and JSON.
const NotUTF8 = "a character that is not UTF-8; save the file as UTF-8"

// CheckJSON returns the first mistake in JSON, with its line and cause. The text begins at the
// given line of the file.
func CheckJSON(file string, line int, text []byte) error {
	at, cause := mistakeIn(text)
	if cause == "" {
		return nil
	}
	return fmt.Errorf("%s:%d: not JSON: %s", file, line+bytes.Count(text[:at], []byte("\n")), cause)
}

// mistakeIn returns the offset and the cause of the first mistake, or no cause.
func mistakeIn(text []byte) (at int, cause string) {
	const space = " \t\r\n"
	for line := range bytes.Lines(text) {
		if !utf8.Valid(line) {
			return at, NotUTF8
		}
		at += len(line)
	}
	text = bytes.TrimRight(text, space) // or an early end is in a blank line
	err := json.Unmarshal(text, new(json.RawMessage))
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return 0, ""
	}
	at = max(int(syntax.Offset)-1, 0)
	for at > 0 && !utf8.RuneStart(text[at]) {
		at--
	}
	c, _ := utf8.DecodeRune(text[at:])
	if cause := Lookalike(c); cause != "" {
		return at, cause
	}
	before := bytes.TrimRight(text[:at], space)
	if (c == '}' || c == ']') && bytes.HasSuffix(before, []byte(",")) {
		return len(before), "a trailing comma; remove it" // the parser blames the bracket
	}
	return at, syntax.Error()
}
