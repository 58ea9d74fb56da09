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
func mutations() []mutation { //nolint:funlen // a table
	marks := []edit{{"cache/event.go", "s.load.noteChange(c.Key, c.Versioned)", ""}}
	return []mutation{
		{
			"proof", "C0: FRESH needs a recent proof",
			[]edit{{"cache/freshness.go", "now.sub(proof) <= f.cfg.ProofTTL", "true"}},
			[]string{"node-stop"}, func(s *engine.Settings) {
				s.Tenants, s.Hot, s.For, s.Hold = 6, 6, long, 900*time.Millisecond
			},
		},
		{
			"subscribe", "C1: no generation before the channels are confirmed",
			[]edit{
				{"cache/freshness.go", "return uint32(g) != 0", "return true"},
				{"cache/tenant.go", ") BeginGeneration() {", ") BeginGeneration() { return;"},
			},
			[]string{"bus-cut", "bus-silent"}, func(s *engine.Settings) {
				s.For, s.Writes, s.Hold = long, 100, 800*time.Millisecond
			},
		},
		{
			"lease", "C2: an event revokes the leases of its entry",
			[]edit{{"cache/flight.go", "f.revoked = true", "f.revoked = false"}},
			[]string{"origin-late"}, fewTenants,
		},
		{
			"marks", "C2: an event leaves a mark for the list in flight", marks,
			[]string{"origin-late-lists"}, func(s *engine.Settings) {
				s.Tenants, s.Hot, s.Writes, s.Readers = 60, 60, 250, 64
				s.Hold, s.TTL, s.For = time.Minute, 4*time.Second, long
			},
		},
		{
			"floor", "C3: an invalidation leaves its version as a floor",
			[]edit{{"cache/event.go", "e.floor = max(old.highestVersion(), c.Version)",
				"e.floor = old.floor"}},
			[]string{"flood"}, nil,
		},
		{
			"confirm", "C4: an unversioned value is provisional until confirmed",
			[]edit{{"cache/event.go", "s.kind.ConfirmAfter > 0", "false"}},
			[]string{"flood"}, fewTenants,
		},
		{
			"etag", "C4: an event's value drops the ETag",
			[]edit{
				{"cache/flight.go", "!e.has(fromEvent|negative|stub)", "true"},
				{"cache/event.go", "payload{key: c.Key, value: c.Value}",
					`payload{key: c.Key, value: c.Value, etag: func() string {
						if old == nil { return "" }
						return old.etag()
					}()}`},
			},
			[]string{"flood"}, fewTenants,
		},
		{
			"beats", "C5: a beat that does not come back is a doubt, and a PONG is no proof",
			[]edit{
				{"subscriber/session.go", "s.beats.overdue(now)", "false"},
				{"subscriber/receive.go", "limit := d.pingProof.Load()", "limit := new(time.Now())"},
			},
			[]string{"bus-deaf"}, fewTenants,
		},
		{
			"role", "C0: only a master gives proofs",
			[]edit{{"subscriber/server.go", "case !l.cfg.AllowReplica:", "case false:"}},
			[]string{"bus-demoted"}, wrongBus(""),
		},
		{
			"publish-proof", "C0: a server that accepts no heartbeats gives no proof",
			[]edit{{"subscriber/server.go", "case redis.IsPermissionError(err):", "case err != nil:"}},
			[]string{"bus-wrong-server"}, wrongBus(""),
		},
		{
			"replica-link", "C0: a replica gives proofs only while it has its master",
			[]edit{{"subscriber/server.go",
				`err != nil || seconds < 0 || fields["master_link_status"] != "up"`, "false"}},
			[]string{"bus-demoted"}, wrongBus("allow"),
		},
		{
			"replica-silence", "C0: a replica proves only what its master has sent",
			[]edit{{"subscriber/server.go", "time.Duration(seconds+1) * time.Second",
				"time.Duration(seconds)"}},
			[]string{"bus-demoted"}, wrongBus("allow"),
		},
		{
			"generation", "C6: a read counts for the generation in which it began",
			[]edit{{"cache/flight.go", "t.flights.remove(f)",
				"t.flights.remove(f); f.generation = t.generation()"}},
			[]string{"bus-cut"}, func(s *engine.Settings) {
				s.Tenants, s.Hot, s.Writes, s.Readers = 40, 40, 300, 64
				s.Hold, s.Quiet, s.For = 250*time.Millisecond, 2200*time.Millisecond, long
				s.SlowOrigin, s.Concurrency = 900, 256
			},
		},
		{
			"fence", "C7: an export has every event published before it",
			[]edit{{"subscriber/probe.go", "if session == nil || !c.status().Live {",
				"if c.status().Live { return nil }; if session == nil {"}},
			[]string{"node-join-late"}, func(s *engine.Settings) {
				s.Nodes, s.Tenants, s.Hot, s.Writes = 2, 30, 30, 300
				s.Hold, s.Quiet, s.For = 1600*time.Millisecond, 100*time.Millisecond, long
			},
		},
		{
			"marks-handoff", "C2: an event leaves a mark for the import in progress", marks,
			[]string{"node-join-late"}, func(s *engine.Settings) {
				s.Nodes, s.Tenants, s.Hot, s.Writes, s.Readers = 2, 120, 120, 400, 64
				s.Hold, s.Quiet, s.For = 1600*time.Millisecond, 100*time.Millisecond, long
			},
		},
		{
			"lost-invalidation", "Near caches: an event is a change, whatever it does to the entry",
			[]edit{{"cache/event.go", "t.noteChange(c.Kind, c.Key, false)", ""}},
			nil, func(s *engine.Settings) {
				nearCaches(s)
				s.Calm = true
			},
		},
		{
			"overtaking", "Near caches: an invalidation follows the replies that may be older",
			[]edit{{"rpc/resp/output.go", "if o.phase != idle {",
				"if _, err := o.to.Write(message); err == nil { return }; if o.phase != idle {"}},
			[]string{"origin-late"}, func(s *engine.Settings) {
				nearCaches(s)
				s.Hold = time.Minute
			},
		},
		{
			"lying-proof", "Near caches: a proof is as old as the newest heartbeat",
			[]edit{{"cache/changes.go", "age = t.cache.clock.now().sub(t.bus.lastProof())", "age = 0"}},
			[]string{"bus-cut"}, func(s *engine.Settings) {
				nearCaches(s)
				s.Hold = 5 * time.Second
			},
		},
		{
			"foreign-position", "Near caches: a node goes on only at a position that it understands",
			[]edit{{"shard/watch.go", "if w.from.History == end.History {",
				"if w.from.History != end.History { return end.Position, true }; {"}},
			[]string{"node-stop"}, func(s *engine.Settings) {
				nearCaches(s)
				s.Nodes, s.Hold, s.Quiet = 2, 2*time.Second, 4*time.Second
			},
		},
		{
			"completeness", "C10: an event for an absent key leaves a stub",
			[]edit{{"cache/event.go", "c.Versioned || s.needsStub()", "false"}},
			nil, func(s *engine.Settings) {
				s.Calm, s.Churn, s.TTL, s.Writes, s.For = true, true, 6*time.Second, 120, long
			},
		},
	}
}

// fewTenants concentrates the changes on a few entries.
func fewTenants(s *engine.Settings) { s.Tenants, s.Hot = 6, 3 }

// nearCaches reads through near caches. The changes are so rare that the next one does not correct
// a copy in time.
func nearCaches(s *engine.Settings) {
	s.Tenants, s.Hot, s.Writes, s.Reads, s.Copies, s.For = 6, 6, 60, 200, 4000, long
}

// wrongBus lets the nodes follow a wrong server for longer than the bound.
func wrongBus(replica string) func(*engine.Settings) {
	return func(s *engine.Settings) {
		fewTenants(s)
		s.Replica, s.For, s.Hold = replica, long, 4*time.Second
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
		if report.Violations[string(checker.RuleFresh)]+report.Violations[string(checker.RuleAge)] == 0 {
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

// run runs a node in the scenario that reveals the mutation, until an answer breaks the promise or
// has a wrong age. Other rules may be broken in passing.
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
	s.Until = []checker.Rule{checker.RuleFresh, checker.RuleAge}
	scenario := chaosCommand().Scenario
	return engine.Execute(ctx, &scenario, s)
}

// brief changes settings so that much happens in little time. The nodes get the smallest times
// that their configuration allows.
func brief(s *engine.Settings) {
	s.Nodes, s.Tenants, s.Calm = 1, 30, false
	s.For, s.Hold, s.Quiet = 15*time.Second, 1200*time.Millisecond, 300*time.Millisecond
	s.Heartbeat, s.ProofTTL = 100*time.Millisecond, 300*time.Millisecond
	s.Bound = 1300 * time.Millisecond
	s.TTL, s.MaxStale = 8*time.Second, 2*time.Second
	s.Writes, s.Reads, s.Readers, s.SlowOrigin = 40, 800, 32, 10
}
