package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// mutation breaks one rule of docs/design.md in the source of a node. A run with the faults
// and settings given must catch it within seconds.
type mutation struct {
	name, rule string
	edits      []edit
	faults     []string
	settings   func(*engine.Settings)
}

// long is the run time of mutations that show only under a coincidence.
const long = 40 * time.Second

// mutations returns every mutation. Choose short texts that survive a rewrite of the code
// around them: TestMutationsApply fails when one no longer occurs.
func mutations() []mutation {
	return slices.Concat(cacheMutations(), lagMutations(), busMutations(), nearMutations(),
		decisionMutations(), modeMutations())
}

// fewTenants concentrates the changes on a few entries.
func fewTenants(s *engine.Settings) { s.Tenants, s.Hot = 6, 3 }

// onBus chooses a bus of several servers. A loss fits between two heartbeats.
func onBus(redis string) func(*engine.Settings) {
	return func(s *engine.Settings) {
		s.Redis, s.TTL, s.For, s.Writes, s.Reads = redis, time.Hour, long, 100, 400
		s.Heartbeat, s.ProofTTL, s.Bound = 500*time.Millisecond, time.Second, 2*time.Second
		s.Hold, s.Quiet = 4*time.Second, 3*time.Second
	}
}

// edit replaces a piece of a node's source. The old text occurs exactly once in the file,
// whose path is relative to the module.
type edit struct{ file, old, new string }

// overlay writes edited copies of source files to dir, and the JSON file that has
// "go build -overlay" use them. It returns the path of that file.
func overlay(module, dir string, edits []edit) (string, error) {
	replace := make(map[string]string)
	for _, e := range edits {
		source := filepath.Join(module, e.file)
		data, err := os.ReadFile(cmp.Or(replace[source], source)) // a file can have several edits
		if err != nil {
			return "", err
		}
		text := string(data)
		if n := strings.Count(text, e.old); n != 1 {
			return "", fmt.Errorf("%s contains %q %d times, want once", e.file, e.old, n)
		}
		replace[source] = filepath.Join(dir, strings.ReplaceAll(e.file, "/", "_"))
		text = strings.Replace(text, e.old, e.new, 1)
		//nolint:gosec // the folder is a temporary one
		if err := os.WriteFile(replace[source], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, data, 0o600)
}

// build builds a node that breaks the rule, in a new folder below dir.
func (m *mutation) build(ctx context.Context, dir string) (binary string, err error) {
	module, err := moduleDir(ctx)
	if err != nil {
		return "", err
	}
	if dir, err = os.MkdirTemp(dir, m.name); err != nil {
		return "", err
	}
	path, err := overlay(module, dir, m.edits)
	if err != nil {
		return "", err
	}
	binary = filepath.Join(dir, "tenantry")
	_, err = goCommand(ctx, module, "build", "-buildvcs=false", "-overlay", path, "-o", binary,
		"./cmd/tenantry")
	return binary, err
}

// moduleDir returns the root of the source tree that contains the working directory.
func moduleDir(ctx context.Context) (string, error) {
	return goCommand(ctx, "", "list", "-m", "-f", "{{.Dir}}")
}

// goCommand runs the go command in a folder and returns its output.
func goCommand(ctx context.Context, dir string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, "go", args...)
	c.Dir = dir
	var errs strings.Builder
	c.Stderr = &errs
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, &errs)
	}
	return strings.TrimSpace(string(out)), nil
}

// errUncontrolled means that the checker is wrong, so that the mutations prove nothing.
var errUncontrolled = errors.New("a correct node broke a rule")

func mutationsCommand() *cobra.Command {
	var binary string
	var seeds int
	var only []string
	c := &cobra.Command{
		Use:   "mutations",
		Short: "Show that the checker catches nodes that break a rule",
		Long: `Builds nodes that break one rule each, and runs them under the faults that reveal it.
Repeats each run once with a correct node, which must not break a rule. Needs the go command and the
source tree. Exit status 1 if a mutation is caught with fewer than nine of ten seeds.`,
		Example: "  chaos mutations\n  chaos mutations --only lease,etag --seeds 3",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return tryMutations(c.Context(), c.OutOrStdout(), binary, seeds, only)
		},
	}
	c.Flags().StringVar(&binary, "binary", "bin/tenantry", "path of a correct node's binary")
	c.Flags().IntVar(&seeds, "seeds", 10, "number of runs for each mutation")
	c.Flags().StringSliceVar(&only, "only", nil, "names of the mutations (default all)")
	return c
}

func tryMutations(ctx context.Context, out io.Writer, binary string, seeds int,
	only []string) error {
	dir, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	chosen := slices.DeleteFunc(mutations(), func(m mutation) bool {
		return len(only) > 0 && !slices.Contains(only, m.name)
	})
	var builds []func() (string, error)
	for _, m := range chosen {
		builds = append(builds, sync.OnceValues(func() (string, error) { return m.build(ctx, dir) }))
	}
	missed := false
	for i, m := range chosen {
		mutant, err := builds[i]()
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		var next sync.WaitGroup
		if i+1 < len(chosen) {
			next.Go(func() { _, _ = builds[i+1]() }) // while this one runs
		}
		caught, err := m.try(ctx, out, binary, mutant, seeds)
		next.Wait()
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		missed = missed || 10*caught < 9*seeds
	}
	if missed {
		return errFailed
	}
	return nil
}

// try runs the mutant with each seed, and a correct node with the first. It returns how often the
// checker caught the mutant.
func (m *mutation) try(ctx context.Context, out io.Writer, correct, mutant string,
	seeds int) (caught int, err error) {
	report, err := m.run(ctx, correct, 1)
	if err != nil {
		return 0, err
	}
	if len(report.Violations) > 0 {
		return 0, fmt.Errorf("%w: %v\n%s", errUncontrolled, report.Violations, report.Histories[0])
	}
	seconds, shortest := 0.0, ""
	for seed := range seeds {
		if report, err = m.run(ctx, mutant, uint64(seed+1)); err != nil {
			return 0, err
		}
		if !slices.ContainsFunc(catching(), func(r checker.Rule) bool {
			return report.Violations[string(r)] > 0
		}) {
			continue
		}
		caught++
		seconds += report.FirstViolation
		if h := report.Histories[0]; shortest == "" || len(h) < len(shortest) {
			shortest = h
		}
	}
	_, err = fmt.Fprintf(out, "%s (%s): caught with %d of %d seeds, after %.1f s on average\n%s\n",
		m.name, m.rule, caught, seeds, seconds/float64(max(caught, 1)), shortest)
	return caught, err
}

// catching returns the rules that catch a mutation. Others may be broken in passing.
func catching() []checker.Rule {
	return []checker.Rule{
		checker.RuleFresh, checker.RuleAge, checker.RuleKnownOld, checker.RuleDecision,
	}
}

// run runs a node in the scenario that reveals the mutation, until it is caught.
func (m *mutation) run(ctx context.Context, binary string, seed uint64) (*engine.Report, error) {
	dir, err := os.MkdirTemp("", "chaos")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	s := defaults(brief)
	if m.settings != nil {
		m.settings(&s)
	}
	s.Binary, s.Dir, s.Seed, s.Faults = binary, dir, seed, m.faults
	s.Until = catching()
	scenario := chaosCommand().Scenario
	return engine.Execute(ctx, &scenario, s)
}

// brief changes settings so that much happens in little time. The nodes get the smallest times
// that their configuration allows. Neither audits nor the reads for max_lag repair a mistake.
func brief(s *engine.Settings) {
	s.Nodes, s.Tenants, s.Calm = 1, 30, false
	s.Audits, s.MaxLag = 0, 0
	s.For, s.Hold, s.Quiet = 15*time.Second, 1200*time.Millisecond, 300*time.Millisecond
	s.Heartbeat, s.ProofTTL = 100*time.Millisecond, 300*time.Millisecond
	s.Bound = 1300 * time.Millisecond
	s.TTL, s.MaxStale = 8*time.Second, 2*time.Second
	s.Writes, s.Reads, s.Readers, s.SlowOrigin = 40, 800, 32, 10
}
