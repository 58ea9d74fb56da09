package checks

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// captures returns the first group of each match.
func captures(pattern, text string) (all []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, match[1])
	}
	return all
}

// makeTargets returns the targets of the Makefile in their order.
func makeTargets(t *testing.T) []string {
	return captures(`(?m)^(\w[\w-]*):`, read(t, repository+"Makefile"))
}

func TestHelpListsEachTarget(t *testing.T) {
	t.Setenv("MAKEFLAGS", "")
	output, err := exec.Command("make", "-C", repository, "help").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	listed := captures(`(?m)^  (\S+) +\S`, string(output))
	if diff := cmp.Diff(makeTargets(t), listed); diff != "" {
		t.Errorf("each target needs a description after ## (-Makefile +help):\n%s", diff)
	}
}

// The list has the targets that the manual of the last release shows.
func TestPromisedTargetsStay(t *testing.T) {
	targets := makeTargets(t)
	for target := range strings.FieldsSeq(read(t, "testdata/promised-targets")) {
		if !slices.Contains(targets, target) {
			t.Errorf("the target %s is gone, but the manual of the last release shows it", target)
		}
	}
}
