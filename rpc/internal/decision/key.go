package decision

import (
	"strconv"
	"unicode/utf8"
)

const maxKeyBytes = 512

// KeyProblem describes why a key, such as a user or an operation, is invalid. For a valid key, it
// is empty.
func KeyProblem(key string) string {
	switch {
	case key == "":
		return "missing"
	case len(key) > maxKeyBytes:
		return "longer than " + strconv.Itoa(maxKeyBytes) + " bytes"
	case key == "." || key == "..":
		return `"." and ".." cannot be one segment of a path`
	case isPrintableASCII(key):
	case hasControl(key):
		return "has a control character"
	case !utf8.ValidString(key):
		return "is not UTF-8"
	}
	return ""
}

// OperationsProblem is [KeyProblem] for the operations of one call.
func OperationsProblem(operations []string) string {
	if len(operations) == 0 || len(operations) > MaxOperations {
		return "name 1 to " + strconv.Itoa(MaxOperations) + " operations in a call"
	}
	for i, operation := range operations {
		if problem := KeyProblem(operation); problem != "" {
			return "element " + strconv.Itoa(i) + ": " + problem
		}
	}
	return ""
}

func isPrintableASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// hasControl looks for U+0000 to U+001F, U+007F, and U+0080 to U+009F. UTF-8 encodes the
// last range as C2 80 to C2 9F.
func hasControl(s string) bool {
	for i := range len(s) {
		c := s[i]
		if c < 0x20 || c == 0x7f {
			return true
		}
		if c == 0xc2 && i+1 < len(s) && s[i+1] >= 0x80 && s[i+1] < 0xa0 {
			return true
		}
	}
	return false
}
