package main

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write := func(name, body string) {
		t.Helper()
		if err := os.WriteFile(name, []byte("package p\nfunc f() {\n"+body+"}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(args ...string) {
		t.Helper()
		if _, err := git(t.Context(), args...); err != nil {
			t.Fatal(err)
		}
	}
	const old = "if s.old = 1; ok {}\n"
	write("changed.go", old)
	write("untouched.go", old)
	write("deleted.go", "")
	moved := strings.Repeat("if s.moved = 1; ok {}\n", 5)
	write("before.go", moved)
	run("init", "--quiet")
	run("add", ".")
	run("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--quiet", "-m", "old")
	run("rm", "--quiet", "deleted.go")
	run("mv", "before.go", "moved.go")
	write("moved.go", moved+"if s.n++; ok {}\n")

	write("changed.go", "if s.n++; ok {}\n"+old+`if v, s.err = g(); ok {}
if ok {} else if s.m[k] += 1; ok {}
if *(s.p) = 1; ok {}
if v := s.n; ok {}
if err = g(); ok {}
if m[s.k] = 1; ok {}
if err := g(func() { s.n = 1 }); ok { s.n = 2 }
`)
	write("untracked.go", old)
	got, err := check(t.Context(), "HEAD")
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"changed.go:3", "changed.go:5", "changed.go:6", "changed.go:7", "moved.go:8", "untracked.go:3",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
