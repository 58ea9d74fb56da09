// Command prose finds sentences that a busy reader has to read twice: in comments, in messages,
// and in Markdown. It also finds lines of Markdown over 100 characters. "make lint" runs it.
//
// A folder may have a few hits, because a good sentence can match a pattern. Rewrite a hit from
// its meaning: subject first, then an active verb.
package main

import (
	"fmt"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// limits are the hits that each folder may have in 1,000 lines of prose. A folder without a limit
// counts toward the one above it.
var limits = map[string]float64{
	".": 5, "cache": 5, "cluster": 5, "cmd/chaos": 5, "cmd/tenantry": 5, "docs": 5,
	"proto": 5, "rpc": 5, "shard": 5, "subscriber": 5,
}

// patterns are signs of a sentence that needs a second look.
var patterns = regexp.MustCompile(`(?i)` + strings.Join([]string{
	// A clause in the place of a noun: "keeps what was read", "asks who owns it".
	`(^|[.,;:(] |\b(of|to|for|from|by|with|and|or|is|are|as|than|at|in|on|keeps?|asks?) )` +
		`(what|who|whoever|whatever) (is|are|was|were|has|have|had|it|they|he|comes?|came)\b`,
	// A pronoun in the place of a noun: "the limits are those of the node".
	`\b(that|those) of\b`,
	`\b(is|are|was|has|have) (another|none|one that|no more|of use)\b`,
	// Words that few people use.
	`\b(anew|in vain|all the same|whoever|lets? go of|so many|by now|thereof|hence|whilst)\b`,
	// American spelling.
	`\b(behaviour|colour|licence|favour|cancelled|labelled|(?:author|recogn|organ|initial)is(?:e|ed|es|ing))\b`,
}, "|"))

const maxLine = 100

// count holds the figures of a folder, and its hits as "file:line: text".
type count struct {
	lines int
	hits  []string
}

func main() {
	counts, long := make(map[string]*count), 0
	for folder := range limits {
		counts[folder] = new(count)
	}
	err := filepath.WalkDir(".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			if err == nil && e.IsDir() && skipped(path, e.Name()) {
				return fs.SkipDir
			}
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		c := counts[limitedFolder(path)]
		switch filepath.Ext(path) {
		case ".go":
			c.add(path, goProse(text))
		case ".md":
			prose, tooLong := markdownProse(path, string(text))
			c.add(path, prose)
			long += tooLong
		}
		return nil
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "prose:", err)
		os.Exit(2)
	}
	if !report(counts) || long > 0 {
		os.Exit(1)
	}
}

func skipped(path, name string) bool {
	return path != "." && strings.HasPrefix(name, ".") || path == filepath.Join("proto", "gen") ||
		name == "testdata" || name == "node_modules" || name == "bin"
}

// limitedFolder returns the innermost folder above path that has a limit.
func limitedFolder(path string) string {
	for path != "." {
		path = filepath.Dir(path)
		if _, ok := limits[filepath.ToSlash(path)]; ok {
			break
		}
	}
	return filepath.ToSlash(path)
}

// add counts the lines and the hits of a file.
func (c *count) add(path string, prose map[int]string) {
	for line, text := range prose {
		c.lines++
		if patterns.MatchString(text) {
			c.hits = append(c.hits, fmt.Sprintf("%s:%d: %s", path, line, text))
		}
	}
}

// report prints the hits of each folder over its limit, and returns true if no folder is.
func report(counts map[string]*count) bool {
	ok := true
	for folder, c := range counts {
		if rate := 1000 * float64(len(c.hits)) / float64(max(c.lines, 1)); rate > limits[folder] {
			slices.Sort(c.hits)
			fmt.Println(strings.Join(c.hits, "\n"))
			fmt.Printf("%s has %.0f lines per 1,000 that need a second look; the limit is %.0f\n",
				folder, rate, limits[folder])
			ok = false
		}
	}
	return ok
}

// goProse returns the comments and the messages of Go code, by line.
func goProse(src []byte) map[int]string {
	prose := make(map[int]string)
	file := token.NewFileSet().AddFile("", -1, len(src))
	var s scanner.Scanner
	s.Init(file, src, nil, scanner.ScanComments)
	for {
		pos, tok, text := s.Scan()
		switch tok {
		case token.EOF:
			return prose
		case token.COMMENT:
			text = strings.TrimLeft(text, "/ ")
		case token.STRING:
			text = strings.Trim(text, "\"`")
		default:
			continue
		}
		for i, line := range strings.Split(text, "\n") {
			if strings.Count(line, " ") >= 3 && !strings.HasPrefix(line, "nolint") {
				prose[file.Line(pos)+i] += line
			}
		}
	}
}

// markdownProse returns the text of a page without code, by line, and how many lines are too
// long. Tables and links cannot be wrapped.
func markdownProse(path, text string) (prose map[int]string, long int) {
	prose = make(map[int]string)
	code := regexp.MustCompile("`[^`]*`|\\]\\([^)]*\\)")
	fenced := false
	for i, line := range strings.Split(text, "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			fenced = !fenced
		}
		if fenced || line == "" {
			continue
		}
		prose[i+1] = code.ReplaceAllString(line, "x")
		if utf8.RuneCountInString(line) > maxLine && !strings.HasPrefix(line, "|") &&
			utf8.RuneCountInString(prose[i+1]) > maxLine {
			fmt.Printf("%s:%d: longer than %d characters\n", path, i+1, maxLine)
			long++
		}
	}
	return prose, long
}
