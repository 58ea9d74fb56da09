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

	"github.com/google/go-cmp/cmp"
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
	noChecks := strings.Fields(`build install demo fmt generate console-build console-images
		release-files deb ci release-check help`)
	lists := strings.ReplaceAll(read(t, folder+"gate")+read(t, folder+"release-check"), " PART=", "-")
	got := slices.Concat(captures(`(?m)^([a-z]\S*)`, lists), noChecks)

	want := []string{"race-core", "kubernetes-cluster", "kubernetes-replicas"} // in the Makefile
	for _, target := range makeTargets(t) {
		if parts := makeParts(t, target); parts != nil {
			want = append(want, parts...)
		} else if target != "kubernetes" {
			want = append(want, target)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("targets and their parts (-make +lists):\n%s", diff)
	}
}

// makefile has targets that note their runs. The files fail, stop, and missing change the second.
const makefile = `
first last:
	@echo $@$(PART)$(WORD) >>ran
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
	t.Setenv("PART", "") // "make lint" runs this test
	os.WriteFile("Makefile", []byte(makefile), 0o600)
	const list = "# a comment\nfirst\n\nsecond\nlast PART=a WORD=!\nlast PART=b\n"
	os.WriteFile("list", []byte(list), 0o600)
	for _, step := range []struct {
		file, from, checks string
		status             int
		ran, output        string
	}{
		{"", "second", "", 1, "second lasta! lastb", `first +not run(?s:.*)make logs FROM=first`},
		{"", "", "", 0, "first second lasta! lastb", `first +ok.*\nsecond +ok.*\nlast-a +ok`},
		{"stop", "", "", 130, "first second", `second +not run(?s:.*)make logs FROM=second`},
		{"", "second", "", 0, "second lasta! lastb", `first +ok.*\nsecond +ok.*\nlast-a +ok`},
		{"fail", "", "", 1, "first second lasta! lastb", `the cause(?s:.*)make logs CHECKS='second'`},
		{"", "last", "", 1, "lasta! lastb", `second +FAILED`},
		{"", "", "first", 0, "first", `commit\nfirst +ok.*\n\n`},
		{"", "", "last", 0, "lasta! lastb", `commit\nlast-a +ok.*\nlast-b +ok.*\n\n`},
		{"", "", "last-b", 0, "lastb", `commit\nlast-b +ok.*\n\n`},
		{"missing", "", "", 0, "first second lasta! lastb", `second +skipped(?s:.*)missing: second`},
		{"", "secnod", "", 2, "", `"secnod" is not in the list.*: first second last-a last-b`},
		{"", "", "first *", 2, "", `"\*" is not in the list`},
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
