package sqltext

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Type is the type of a token.
type Type uint8

// The types of tokens.
const (
	Word      Type = iota // a keyword, a name without quotes, or a part of a number
	Quoted                // a name in double quotes
	String                // a constant in single quotes or dollar quotes
	Parameter             // such as $1
	Symbol                // any other character
	Comment
)

// Token is a part of a text.
type Token struct {
	Type Type
	// Text is the token as PostgreSQL sees it: a Word in lower case, a Quoted name without its quotes.
	// Other tokens are as written.
	Text string
	// Start and End are the offsets of the token in the text.
	Start, End int
}

// IsName reports whether the token may be the name of a table or column.
func (t Token) IsName() bool { return t.Type == Word || t.Type == Quoted }

// Is reports whether the token is this symbol.
func (t Token) Is(symbol string) bool { return t.Type == Symbol && t.Text == symbol }

var (
	word      = regexp.MustCompile(`^(\d+|[A-Za-z_[:^ascii:]][\w$[:^ascii:]]*)`)
	parameter = regexp.MustCompile(`^\$\d+`)
	dollarTag = regexp.MustCompile(`^\$([A-Za-z_[:^ascii:]][\w[:^ascii:]]*)?\$`)
	quoted    = regexp.MustCompile(`^("[^"]*")+`)
	plain     = regexp.MustCompile(`^('[^']*')+`)
	// The backslashes of an escape string also count in its continuation on the next line.
	escaped = regexp.MustCompile(`^[eE]'([^'\\]|\\(?s:.)|''|'[ \t\f]*[\r\n]\s*')*'`)
)

// Tokens returns the tokens of a text. It fails for a quote or a comment without an end.
func Tokens(text string) ([]Token, error) {
	if strings.Contains(text, "\x00") {
		return nil, errors.New("has a NUL character; remove it")
	}
	var all []Token
	for start := 0; start < len(text); {
		if strings.IndexByte(" \t\r\n\f\v", text[start]) >= 0 {
			start++
			continue
		}
		typ, n := next(text[start:])
		if n == 0 {
			return nil, fmt.Errorf("has a quote or comment without an end at %.30q; close it", text[start:])
		}
		t := Token{Type: typ, Text: text[start : start+n], Start: start, End: start + n}
		if typ == Word {
			t.Text = strings.Map(lowerASCII, t.Text)
		}
		if typ == Quoted {
			t.Text = strings.ReplaceAll(t.Text[1:n-1], `""`, `"`)
		}
		all, start = append(all, t), t.End
	}
	return all, nil
}

func lowerASCII(c rune) rune {
	if c >= 'A' && c <= 'Z' {
		return c - 'A' + 'a'
	}
	return c
}

// next returns the type and length of the first token. The length is 0 if the token has no end.
func next(text string) (Type, int) {
	switch {
	case strings.HasPrefix(text, "--"):
		return Comment, strings.IndexAny(text+"\n", "\r\n")
	case strings.HasPrefix(text, "/*"):
		return Comment, commentLength(text)
	case strings.HasPrefix(text, "e'"), strings.HasPrefix(text, "E'"):
		return String, len(escaped.FindString(text))
	case text[0] == '\'':
		return String, len(plain.FindString(text))
	case text[0] == '"':
		return Quoted, len(quoted.FindString(text))
	}
	if found := word.FindString(text); found != "" {
		return Word, len(found)
	}
	if found := parameter.FindString(text); found != "" {
		return Parameter, len(found)
	}
	tag := dollarTag.FindString(text)
	if tag == "" {
		return Symbol, 1
	}
	inner, _, closed := strings.Cut(text[len(tag):], tag)
	if !closed {
		return String, 0
	}
	return String, len(inner) + 2*len(tag)
}

// commentLength returns the length of a block comment, which may contain others.
func commentLength(text string) int {
	depth := 0
	for i := 0; i+1 < len(text); i++ {
		switch text[i : i+2] {
		case "/*":
			depth, i = depth+1, i+1
		case "*/":
			depth, i = depth-1, i+1
		}
		if depth == 0 {
			return i + 1
		}
	}
	return 0
}

// Fragment checks a query or an expression. It returns a text that can stand in brackets within
// another statement: without comments, and without a final semicolon.
func Fragment(text string) (string, error) {
	tokens, err := Tokens(text)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	depth, end, isOver := 0, 0, false
	for _, t := range tokens {
		b.WriteString(text[end:t.Start])
		end = t.End
		switch {
		case t.Type == Comment:
			b.WriteByte(' ')
			continue
		case t.Is(";"):
			isOver = true
			continue
		case isOver:
			return "", errors.New("has more than one statement; remove the others")
		case t.Type == Parameter:
			return "", fmt.Errorf("has the parameter %.10s; remove its condition, because a node "+
				"selects the tenant and the key itself", t.Text)
		case t.Is("("):
			depth++
		case t.Is(")"):
			depth--
		}
		if depth < 0 {
			return "", errors.New("closes a bracket that is not open; remove it")
		}
		b.WriteString(text[t.Start:t.End])
	}
	fragment := strings.Trim(b.String(), " \t\r\n\f\v")
	switch {
	case depth > 0:
		return "", errors.New("has an open bracket; close it, and put a text with commas in quotes")
	case fragment == "":
		return "", errors.New("is empty; write SQL, or remove the key")
	}
	return fragment, nil
}

// maxName is the length in bytes beyond which PostgreSQL cuts a name.
const maxName = 63

func isName(t Token) bool {
	isNumber := t.Type == Word && t.Text[0] >= '0' && t.Text[0] <= '9'
	return t.IsName() && !isNumber && t.Text != "" && len(t.Text) <= maxName
}

// IsColumn reports whether a token is a valid name of a column, such as ends_at or "endsAt".
func IsColumn(t Token) bool { return isName(t) }

// Table parses the name of a table, such as members or app."Members". The schema may be empty.
func Table(text string) (schema, name string, err error) {
	tokens, _ := Tokens(text)
	switch {
	case len(tokens) == 1 && isName(tokens[0]):
		return "", tokens[0].Text, nil
	case len(tokens) == 3 && isName(tokens[0]) && tokens[1].Is(".") && isName(tokens[2]):
		return tokens[0].Text, tokens[2].Text, nil
	}
	return "", "", errors.New(`is not the name of a table; write it as in SQL, such as members, ` +
		`app.members, or '"Members"'`)
}

// Names returns the words of SQL that may name an object. The label of a column does not.
func Names(sql string) []string {
	tokens, _ := Tokens(sql)
	names := []string{}
	for i, t := range tokens {
		followsAs := i > 0 && tokens[i-1].Text == "as"
		endsColumn := i+1 < len(tokens) && (tokens[i+1].Is(",") || tokens[i+1].Text == "from")
		if t.IsName() && (!followsAs || !endsColumn) {
			names = append(names, t.Text)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
