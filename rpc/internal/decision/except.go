package decision

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tenantry/tenantry/rpc/internal/packed"
)

// A misspelled permission denies, and somebody complains. A misspelled exception allows, and nobody
// does. So an exception covers each operation that its author may have meant.

func listExcepts(exceptions packed.List, operation string) bool {
	for exception := range exceptions.All {
		if excepts(exception, operation) {
			return true
		}
	}
	return false
}

// excepts reports whether an exception covers an operation. It may be several exceptions in one
// text, such as "a.b, a.c" or "a.b a.c". The whole text counts too, because the name of an
// operation may have such signs.
func excepts(exception, operation string) bool {
	if matches(exception, operation) {
		return true
	}
	if isOneWord(exception) {
		return false
	}
	for part := range strings.FieldsFuncSeq(exception, isSeparator) {
		if matches(part, operation) || matchesWord(part, operation) {
			return true
		}
	}
	return false
}

// matchesWord reports whether a word of an exception covers an operation by itself. The last words
// of "edit *" and "DELETE *.json" do not cover "GET /a.json".
func matchesWord(exception, operation string) bool {
	for word := range strings.FieldsFuncSeq(exception, isBlank) {
		isOnlyStars := strings.Trim(word, "*") == ""
		continuesName := word[0] == '*' && strings.Contains(operation, " ")
		if !isOnlyStars && !continuesName && matches(word, operation) {
			return true
		}
	}
	return false
}

// matches compares a pattern with an operation, without blanks and ASCII case. Each "*" stands for
// any text. After a mismatch, only the last star takes one more character: the first match of each
// earlier part leaves the most room for the rest.
func matches(pattern, operation string) bool {
	// The names of a service begin alike, and equal bytes need no decoding.
	same := 0
	for same < min(len(pattern), len(operation)) && pattern[same] == operation[same] {
		if pattern[same] == '*' || pattern[same] >= utf8.RuneSelf {
			break
		}
		same++
	}
	pattern, operation = pattern[same:], operation[same:]

	var afterStar, afterTaken string // the rest of the pattern, and of the operation
	hasStar := false
	for {
		want, patternRest := nextSign(pattern)
		got, operationRest := nextSign(operation)
		switch {
		case want == '*' && patternRest == "":
			return true
		case want == '*':
			hasStar = true
			afterStar, afterTaken = patternRest, operation
			pattern = patternRest
		case got == endOfText:
			return want == endOfText
		case want == got:
			pattern, operation = patternRest, operationRest
		case hasStar:
			_, afterTaken = nextSign(afterTaken)
			pattern, operation = afterStar, afterTaken
		default:
			return false
		}
	}
}

const endOfText = -1

// nextSign returns the first character that is not blank, with ASCII in lowercase, or [endOfText].
func nextSign(text string) (sign rune, rest string) {
	for text != "" {
		c, size := utf8.DecodeRuneInString(text)
		text = text[size:]
		switch {
		case 'A' <= c && c <= 'Z':
			return c - 'A' + 'a', text
		case isVisibleASCII(c), !isBlank(c):
			return c, text
		}
	}
	return endOfText, ""
}

// isOneWord spares the usual exception the search for its parts.
func isOneWord(exception string) bool {
	for i := range len(exception) {
		if c := rune(exception[i]); !isVisibleASCII(c) || c == ',' || c == ';' {
			return false
		}
	}
	return true
}

func isVisibleASCII(c rune) bool { return '!' <= c && c <= '~' }

// isBlank reports whether a character is white space, or invisible.
func isBlank(c rune) bool {
	const brailleBlank = '\u2800'
	if c < utf8.RuneSelf {
		return !isVisibleASCII(c)
	}
	return c == brailleBlank || unicode.In(c, unicode.White_Space, unicode.Cc, unicode.Cf,
		unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
}

// isSeparator reports whether a character is a comma or a semicolon, also of an Arabic or East
// Asian keyboard. A line break and a tab are part of no name, so they separate too.
func isSeparator(c rune) bool {
	switch c {
	case ',', ';', '\n', '\r', '\t', '\u060c', '\u061b', '\u3001', '\uff0c', '\uff1b':
		return true
	}
	return false
}
