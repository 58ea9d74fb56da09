package measure

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

func TestReport(t *testing.T) {
	const (
		trigger = "BenchmarkTriggerCost-2 7 900 ours-µs/commit 100 yardstick-µs/commit\n"
		cost    = "BenchmarkCost/table/200-debits-2 1 0 failed " +
			"20 cluster-database-ms/s 20 previous-database-ms/s\n"
		copies = "BenchmarkLibraries/half-2 1 90 no-request-%\n" +
			"BenchmarkLibraries/go-2 7 3 allowed-cpu-µs 1 map-cpu-µs 3 cached-casbin-cpu-µs " +
			"30 casbin-cpu-µs 4 authorize-cpu-µs 10 MiB\n" +
			"BenchmarkLibraries/nodejs-2 7 6 allowed-cpu-µs 2 map-cpu-µs 8 authorize-cpu-µs " +
			"16 MiB 90 no-request-%\n"
	)
	for _, c := range []struct {
		name, only, results, wantEnd string
		fails                        bool
	}{
		{"only a ratio", "TriggerCost", trigger, "900 100 9", false},
		{"short goal", "Libraries", copies, "1 of 4 goals are short.", false},
		{"as cheap as before", "BenchmarkCost", cost, "previous release 20 20 1", false},
		{"right result", "FrozenNode", "BenchmarkFrozenNode-2 3 0.9 last-hit-s", "s 0.9", false},
		{"wrong result", "FrozenNode", "BenchmarkFrozenNode-2 3 1.1 last-hit-s", "above 1", true},
		{"no result", "FrozenNode", trigger, "NO RESULT from BenchmarkFrozenNode", true},
	} {
		out, err := runReport(t, "SMALL=", c.results, c.only)
		if !strings.HasSuffix(out, c.wantEnd) || (err != nil) != c.fails {
			t.Errorf("%s: the report ends with %v, and should end in %q:\n%s", c.name, err, c.wantEnd, out)
		}
		out, err = runReport(t, "SMALL=1", c.results, c.only)
		if (out != "") != c.fails || (err != nil) != c.fails {
			t.Errorf("%s: a small report ends with %v, and prints:\n%s", c.name, err, out)
		}
	}
}

func TestReportOfAPart(t *testing.T) {
	const results = "BenchmarkScaleOut/reads-loop/profiles-2 3 110 8-on-µs 100 8-off-µs " +
		"0 8-on-copies 75 hot-tenants 0 failed\n"
	out, err := runReport(t, "SMALL=", results, "ScaleOut$", "/reads-loop/profiles")
	if err != nil || !strings.Contains(out, "110 100 1.1 goal <= 1.05 SHORT") {
		t.Errorf("the report of a part ends with %v, and should have a short goal:\n%s", err, out)
	}
	out, err = runReport(t, "SMALL=", results, "ScaleOut$")
	if err == nil || !strings.Contains(out, "NO RESULT from BenchmarkScaleOut/reads/get") {
		t.Errorf("the whole report ends with %v, and should miss the other parts:\n%s", err, out)
	}
}

// runReport returns the words of a report.
func runReport(t *testing.T, variable, results string, selection ...string) (string, error) {
	file := nodetest.WriteFile(t, "results", results)
	c := exec.CommandContext(t.Context(), "bash", append([]string{"report", file}, selection...)...)
	c.Env = append(os.Environ(), variable)
	out, err := c.CombinedOutput()
	return strings.Join(strings.Fields(string(out)), " "), err
}

func TestScriptRunsEachBenchmark(t *testing.T) {
	read := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	script := read("run")
	benchmark := regexp.MustCompile(`(?m)^func (Benchmark\w+)`)
	files, _ := filepath.Glob("*_test.go")
	for _, file := range files {
		for _, found := range benchmark.FindAllStringSubmatch(read(file), -1) {
			if !strings.Contains(script, "\nrun \"$product\" "+found[1]+" ") {
				t.Errorf("the script run lacks %s", found[1])
			}
		}
	}
}
