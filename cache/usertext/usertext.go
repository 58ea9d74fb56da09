// Package usertext turns the bytes of a file or a variable into text. It is internal to Tenantry,
// and may change in any release. All functions are safe for concurrent use.
package usertext

import (
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// UTF8 returns a file without its byte order mark. It converts UTF-16, which the operator > of
// Windows PowerShell writes. Other bytes stay, also invalid ones, so that a parser can refuse them.
func UTF8(data []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // neither of them fails
	return text
}

// Line removes what editors and shells add to a line, such as a secret: a byte order mark, and line
// ends at the end. Spaces stay, because a password may end with one. It does not allocate, because
// the Go library calls it for each decision.
func Line(text string) string {
	return strings.TrimRight(strings.TrimPrefix(text, "\ufeff"), "\r\n")
}
