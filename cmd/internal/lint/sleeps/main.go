// Command sleeps finds tests that wait for real time to pass. "make lint" runs it.
//
// A sleep is a call of time.Sleep, or a receive from time.After, time.Tick, or time.NewTimer that
// nothing else can end. In a bubble of testing/synctest it only moves the bubble's clock, and
// benchmarks measure real time on purpose. Any other sleep needs a reason on its line:
//
//	time.Sleep(time.Millisecond) // sleep: polls a real server
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// excuse begins the comment that permits a sleep.
const excuse = "// sleep: "

func main() {
	found, err := check(os.DirFS("."))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if len(found) > 0 {
		fmt.Println(strings.Join(found, "\n"))
		fmt.Println("These tests sleep in real time. Use testing/synctest, or wait for a condition.")
		fmt.Printf("If a test must sleep, end the line with %q.\n", excuse+"REASON")
		os.Exit(1)
	}
}

// check returns the places of the forbidden sleeps in the test files of a tree.
func check(tree fs.FS) ([]string, error) {
	fset := token.NewFileSet()
	packages := make(map[string][]*ast.File)
	excused := make(map[string]bool)
	place := func(pos token.Pos) string {
		p := fset.Position(pos)
		return fmt.Sprintf("%s:%d", p.Filename, p.Line)
	}
	err := fs.WalkDir(tree, ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() && slices.Contains([]string{".git", "node_modules", "testdata"}, e.Name()) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(path, "_test.go") {
			return nil
		}
		source, err := fs.ReadFile(tree, path)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(fset, path, source, parser.ParseComments)
		if err != nil {
			return err
		}
		name := filepath.Dir(path) + " " + file.Name.Name
		packages[name] = append(packages[name], file)
		for _, group := range file.Comments {
			for _, comment := range group.List {
				if strings.HasPrefix(strings.TrimSpace(comment.Text), excuse) {
					excused[place(comment.Pos())] = true
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	var found []string
	for _, files := range packages {
		for _, pos := range newTests(fset, files).realSleeps() {
			if !excused[place(pos)] {
				found = append(found, place(pos))
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}
