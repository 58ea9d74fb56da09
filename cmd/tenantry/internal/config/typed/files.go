package typed

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// UTF8 returns a file without its byte order mark. It converts UTF-16, which the operator > of
// Windows PowerShell writes.
func UTF8(data []byte) []byte {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(data) == 0 || len(data)%2 != 0 || order.Uint16(data) != '\ufeff' {
			continue
		}
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		return []byte(string(utf16.Decode(units[1:])))
	}
	return bytes.TrimPrefix(data, []byte("\ufeff"))
}

// EncodeLike undoes [UTF8]: it gives a text the encoding and the byte order mark of a file.
func EncodeLike(file []byte, text string) []byte {
	const mark = "\ufeff"
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		if !bytes.HasPrefix(file, order.AppendUint16(nil, '\ufeff')) {
			continue
		}
		var data []byte
		for _, unit := range utf16.Encode([]rune(mark + text)) {
			data = order.AppendUint16(data, unit)
		}
		return data
	}
	if bytes.HasPrefix(file, []byte(mark)) {
		return []byte(mark + text)
	}
	return []byte(text)
}

// Lookalike describes a character that people mistake for a plain one, or cannot see. The cause is
// empty for all others.
func Lookalike(c rune) (cause, plain string) {
	switch {
	case c < utf8.RuneSelf:
	case strings.ContainsRune("\u00a0\u2007\u202f", c):
		return fmt.Sprintf("a no-break space (%U); write a plain space", c), " "
	case unicode.Is(unicode.Zs, c):
		return fmt.Sprintf("a typographic space (%U); write a plain space", c), " "
	case unicode.Is(unicode.Cf, c):
		return fmt.Sprintf("an invisible character (%U); remove it", c), ""
	case unicode.Is(unicode.Quotation_Mark, c):
		return fmt.Sprintf(`a typographic quote (%c); write "`, c), `"`
	case unicode.Is(unicode.Dash, c):
		return fmt.Sprintf("a typographic dash (%c); write -", c), "-"
	}
	return "", ""
}

// Causes of mistakes in both YAML and JSON.
const (
	NotUTF8 = "a character that is not UTF-8; save the file as UTF-8"
	Fence   = "a code fence of Markdown; remove the line"
)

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
	for line := range bytes.Lines(text) {
		if !utf8.Valid(line) {
			return at, NotUTF8
		}
		at += len(line)
	}
	if json.Valid(text) {
		return 0, ""
	}
	// With a NUL after it, a text that ends early has its mistake behind its last character.
	s := strings.TrimRight(string(text), " \t\r\n")
	err := json.Unmarshal([]byte(s+"\x00"), new(json.RawMessage))
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	switch {
	case s == "":
		return 0, "the text is empty"
	case !ok || int(syntax.Offset) > len(s):
		return len(s), "the text ends early; close all quotes and brackets"
	}
	at = max(int(syntax.Offset)-1, 0)
	for !utf8.RuneStart(s[at]) {
		at--
	}
	return explain(s, at, err.Error())
}

// explain finds the habit behind an unexpected character. Otherwise the parser's message stays.
func explain(text string, at int, message string) (int, string) {
	c, _ := utf8.DecodeRuneInString(text[at:])
	before := strings.TrimRight(text[:at], " \t\r\n")
	const comma = "a trailing comma; remove it"
	switch cause, _ := Lookalike(c); {
	case cause != "":
		return at, cause
	case (c == '}' || c == ']') && strings.HasSuffix(before, ","):
		return len(before), comma
	case text[at:] == ",":
		return at, comma
	case strings.HasPrefix(text[at:], "```"):
		return at, Fence
	case c == '\t':
		return at, `a tab within quotes; write \t`
	case c == '\'':
		return at, `a single quote; write "`
	case c == '/' || c == '#':
		return at, "a comment; remove it"
	}
	return at, message
}
