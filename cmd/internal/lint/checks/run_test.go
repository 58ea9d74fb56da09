// Package checks tests the targets of the Makefile, the script that runs the gate and the release
// check, and their lists.
package checks

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	repository = "../../../../"
	folder     = repository + ".ci/checks/"
)

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A new check must not stay outside of both lists.
func TestEachCheckIsInOneList(t *testing.T) {
	noChecks := strings.Fields(`build install demo fmt generate generate-ts console console-images
		release-files deb ci release-check help`)
	listed := regexp.MustCompile(`(?m)^[a-z]\S*`).FindAllString(
		read(t, folder+"gate")+read(t, folder+"release-check"), -1)
	targets := makeTargets(t)
	got := slices.Sorted(slices.Values(slices.Concat(listed, noChecks)))
	if slices.Sort(targets); !slices.Equal(got, targets) {
		t.Errorf("the lists and the targets that check nothing are\n%v\nbut make has\n%v", got, targets)
	}
}

// makefile has targets that note their runs. The files fail, stop, and missing change the second.
const makefile = `
first last:
	@echo $@$(WORD) >>ran
second:
	@echo $@ >>ran
	@! test -e stop || { kill -TERM $$(cut -d " " -f 4 /proc/$$PPID/stat); exit 1; }
	@! test -e missing || { echo "UNAVAILABLE: a server"; exit 1; }
	@! test -e fail || { echo "the cause"; exit 1; }
`

func TestRun(t *testing.T) {
	script, err := filepath.Abs(folder + "run")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	t.Setenv("MAKEFLAGS", "")
	os.WriteFile("Makefile", []byte(makefile), 0o600)
	os.WriteFile("list", []byte("# a comment\nfirst\n\nsecond\nlast WORD=!\n"), 0o600)
	for _, step := range []struct {
		file, from, checks string
		status             int
		ran, output        string
	}{
		{"", "second", "", 1, "second last!", `first +not run(?s:.*)make logs FROM=first`},
		{"", "", "", 0, "first second last!", `first +ok.*\nsecond +ok.*\nlast +ok`},
		{"stop", "", "", 130, "first second", `second +not run(?s:.*)make logs FROM=second`},
		{"", "second", "", 0, "second last!", `first +ok.*\nsecond +ok.*\nlast +ok`},
		{"fail", "", "", 1, "first second last!", `the cause(?s:.*)make logs CHECKS='second'`},
		{"", "last", "", 1, "last!", `second +FAILED`},
		{"", "", "first", 0, "first", `commit\nfirst +ok.*\n\n`},
		{"missing", "", "", 0, "first second last!", `second +skipped(?s:.*)missing: second`},
		{"", "secnod", "", 2, "", `"secnod" is not in list. Its targets are: first second last`},
		{"", "", "first *", 2, "", `"\*" is not in list`},
		{"", "last", "first", 2, "", `not both`},
	} {
		os.WriteFile("ran", nil, 0o600)
		os.WriteFile(step.file, nil, 0o600)
		t.Setenv("FROM", step.from)
		cmd := exec.Command("bash", append([]string{script, "list", "logs"},
			strings.Fields(step.checks)...)...)
		output, _ := cmd.CombinedOutput()
		os.Remove(step.file)

		ran := strings.Join(strings.Fields(read(t, "ran")), " ")
		matches := regexp.MustCompile(step.output).Match(output)
		if status := cmd.ProcessState.ExitCode(); status != step.status || ran != step.ran || !matches {
			t.Errorf("%+v: status %d after running %q:\n%s", step, status, ran, output)
		}
	}
}
