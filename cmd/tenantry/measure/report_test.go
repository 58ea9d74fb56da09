package measure

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/nodetest"
)

func TestReport(t *testing.T) {
	const (
		trigger = "BenchmarkTriggerCost-2 7 900 ours-µs/commit 100 yardstick-µs/commit\n"
		copies  = "BenchmarkLibraries/half-2 1 90 no-request-%\n" +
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
		{"right result", "FrozenNode", "BenchmarkFrozenNode-2 3 0.9 last-hit-s", "s 0.9", false},
		{"wrong result", "FrozenNode", "BenchmarkFrozenNode-2 3 1.1 last-hit-s", "above 1", true},
		{"no result", "FrozenNode", trigger, "NO RESULT from BenchmarkFrozenNode", true},
	} {
		results := nodetest.WriteFile(t, "results", c.results)
		out, err := exec.CommandContext(t.Context(), "bash", "report", results, c.only).CombinedOutput()
		words := strings.Join(strings.Fields(string(out)), " ")
		if !strings.HasSuffix(words, c.wantEnd) || (err != nil) != c.fails {
			t.Errorf("%s: the report ends with %v, and should end in %q:\n%s", c.name, err, c.wantEnd, out)
		}
	}
}
