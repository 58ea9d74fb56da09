// Command headers finds assignments to a field in the header of an if, such as
//
//	if s.count++; s.count > limit {
//
// Readers take a header for a question, and miss its effect. The command checks only the lines that
// have changed since a revision, also in the working tree. "make lint" runs it.
package main

import (
	"cmp"
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: headers REVISION")
		os.Exit(2)
	}
	found, err := check(context.Background(), os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if len(found) > 0 {
		fmt.Println(strings.Join(found, "\n"))
		fmt.Println("These lines assign to a field in the header of an if. Move that to its own line.")
		os.Exit(1)
	}
}

// check returns the places of the assignments in changed lines, below the working directory.
func check(ctx context.Context, revision string) ([]string, error) {
	changed, err := git(ctx, "diff", "-z", "--name-only", "--diff-filter=d", revision, "--", "*.go")
	if err != nil {
		return nil, err
	}
	untracked, err := git(ctx, "ls-files", "-z", "--others", "--exclude-standard", "--", "*.go")
	if err != nil {
		return nil, err
	}
	added := strings.Split(untracked, "\x00")
	oldPaths, err := moves(ctx, revision)
	if err != nil {
		return nil, err
	}

	var found []string
	for _, path := range slices.Concat(strings.Split(changed, "\x00"), added) {
		if path == "" {
			continue
		}
		lines, err := assignments(path)
		if err != nil {
			return nil, err
		}
		if len(lines) > 0 && !slices.Contains(added, path) {
			diff, err := git(ctx, "diff", "--unified=0", "--inter-hunk-context=0", "--no-color",
				"--no-ext-diff", "--find-renames", revision, "--", path, cmp.Or(oldPaths[path], path))
			if err != nil {
				return nil, err
			}
			lines = slices.DeleteFunc(lines, func(line int) bool { return !changes(diff, line) })
		}
		for _, line := range lines {
			found = append(found, fmt.Sprintf("%s:%d", path, line))
		}
	}
	return found, nil
}

// moves returns the old path of each file that has moved since a revision, by its new path.
func moves(ctx context.Context, revision string) (map[string]string, error) {
	out, err := git(ctx, "diff", "-z", "--name-status", "--find-renames", "--diff-filter=R",
		revision, "--", "*.go")
	if err != nil {
		return nil, err
	}
	oldPaths := make(map[string]string)
	// Each move has three fields: its status, the old path, and the new path.
	for fields := strings.Split(out, "\x00"); len(fields) >= 3; fields = fields[3:] {
		oldPaths[fields[2]] = fields[1]
	}
	return oldPaths, nil
}

func git(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...) //nolint:gosec // the caller names the revision
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}

// hunk matches the first new line of a hunk, and the number of its new lines.
var hunk = regexp.MustCompile(`(?m)^@@ \S+ \+(\d+)(?:,(\d+))? @@`)

// changes reports whether the diff of a file, without context, adds or changes a line.
func changes(diff string, line int) bool {
	for _, match := range hunk.FindAllStringSubmatch(diff, -1) {
		first, _ := strconv.Atoi(match[1])
		count, err := strconv.Atoi(match[2])
		if err != nil {
			count = 1 // git leaves it out
		}
		if first <= line && line < first+count {
			return true
		}
	}
	return false
}

// assignments returns the lines of a file that assign to a field in the header of an if.
func assignments(path string) ([]int, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, nil, parser.ParseComments)
	if err != nil || ast.IsGenerated(file) {
		return nil, err
	}
	var lines []int
	for node := range ast.Preorder(file) {
		statement, ok := node.(*ast.IfStmt)
		if !ok {
			continue
		}
		var targets []ast.Expr
		switch header := statement.Init.(type) {
		case *ast.AssignStmt:
			targets = header.Lhs
		case *ast.IncDecStmt:
			targets = []ast.Expr{header.X}
		}
		if slices.ContainsFunc(targets, isField) {
			lines = append(lines, fset.Position(statement.Init.Pos()).Line)
		}
	}
	return lines, nil
}

// isField reports whether an expression is a field, or an element or the target of one.
func isField(target ast.Expr) bool {
	switch e := ast.Unparen(target).(type) {
	case *ast.SelectorExpr:
		return true
	case *ast.IndexExpr:
		return isField(e.X)
	case *ast.StarExpr:
		return isField(e.X)
	}
	return false
}
