package decision

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tenantry/tenantry/rpc/internal/packed"
)

// A misspelled permission denies, and somebody complains. A misspelled exception allows, and nobody
// does. So an exception covers each operation that its author may have meant.

// exceptions has the meanings of the exceptions of a role or a plan. It is a [packed.List]. The
// first text is a [sorted] set. The others, in order, are the patterns that such a set cannot hold.
// The zero value is empty.
type exceptions string

// mayContinueName precedes a pattern that does not count for an operation with a space. The last
// word of "DELETE *.json" does not cover "GET /a.json". No pattern has a blank of its own.
const mayContinueName = " "

func appendExceptions(list []byte, texts []string) []byte {
	if len(texts) == 0 {
		return list
	}
	var simple, others []string
	for _, text := range texts {
		for _, pattern := range meanings(text) {
			if strings.Contains(stem(pattern), "*") {
				others = append(others, pattern)
			} else {
				simple = append(simple, pattern)
			}
		}
	}
	list = packed.Append(list, sortPatterns(simple))
	slices.Sort(others)
	for _, pattern := range slices.Compact(others) {
		list = packed.Append(list, pattern)
	}
	return list
}

// meanings returns the patterns of an exception. It may be several exceptions in one text, such as
// "a.b, a.c" or "a.b a.c". The whole text counts too, because the name of an operation may have
// such signs.
func meanings(exception string) []string {
	patterns := []string{plain(exception)}
	for part := range strings.FieldsFuncSeq(exception, isSeparator) {
		if part != exception {
			patterns = append(patterns, plain(part))
		}
		for word := range strings.FieldsFuncSeq(part, isBlank) {
			switch {
			case word == part, strings.Trim(word, "*") == "": // "edit *" does not cover everything
			case word[0] == '*':
				patterns = append(patterns, mayContinueName+plain(word))
			default:
				patterns = append(patterns, plain(word))
			}
		}
	}
	return patterns
}

func (e exceptions) split() (simple sorted, others packed.List) {
	if e == "" {
		return "", ""
	}
	first, others := packed.List(e).Cut()
	return sorted(first), others
}

// cover reports whether any exception covers an operation.
func (e exceptions) cover(operation string) bool {
	if e == "" {
		return false
	}
	name, hasSpace := plain(operation), strings.Contains(operation, " ")
	simple, others := e.split()
	for text := range others.All {
		pattern, mayContinue := strings.CutPrefix(text, mayContinueName)
		continuesName := mayContinue && hasSpace
		if !continuesName && matches(pattern, name) {
			return true
		}
	}
	return simple.covers(name)
}

// include reports whether the exceptions are known to cover each operation that earlier ones do.
func (e exceptions) include(earlier exceptions) bool {
	simple, others := e.split()
	earlierSimple, earlierOthers := earlier.split()
	patterns := others.Texts()
	for pattern := range earlierOthers.All {
		if _, stays := slices.BinarySearch(patterns, pattern); !stays {
			return false
		}
	}
	return simple.includes(earlierSimple)
}

// matches compares a pattern with a name. Each "*" stands for any text. The first match of each
// part leaves the most room for the rest, so one pass is enough.
func matches(pattern, name string) bool {
	part, pattern, isFollowed := strings.Cut(pattern, "*")
	if !isFollowed {
		return part == name
	}
	name, ok := strings.CutPrefix(name, part)
	for ok {
		if part, pattern, isFollowed = strings.Cut(pattern, "*"); !isFollowed {
			return strings.HasSuffix(name, part)
		}
		_, name, ok = strings.Cut(name, part)
	}
	return false
}

// plain returns a text without blanks, and with ASCII in lowercase.
func plain(text string) string {
	return strings.Map(func(c rune) rune {
		switch {
		case 'A' <= c && c <= 'Z':
			return c - 'A' + 'a'
		case isBlank(c):
			return -1
		}
		return c
	}, text)
}

// isBlank reports whether a character is white space, or invisible.
func isBlank(c rune) bool {
	const brailleBlank = '\u2800'
	if c < utf8.RuneSelf {
		return c < '!' || c > '~'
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
