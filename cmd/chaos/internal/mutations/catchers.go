package mutations

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// unitTest catches a mutation that a trial reveals only under a rare coincidence.
type unitTest struct{ pkg, name string }

func (t unitTest) program() string { return t.pkg }

func (t unitTest) catch(ctx context.Context, m *mutants, _ *Options,
	name string) (verdict, error) {
	// A test that no longer exists would pass, too.
	if output := t.run(ctx, m, ""); !strings.Contains(output, "--- PASS: "+t.name+" ") {
		return verdict{}, fmt.Errorf("%w: %s does not pass:\n%s", errUncontrolled, t.name, output)
	}
	v := verdict{evidence: t.run(ctx, m, name), summary: "NOT caught by " + t.name}
	if strings.Contains(v.evidence, "--- FAIL: "+t.name+" ") {
		v.caught, v.summary = true, "caught by "+t.name
	}
	return v, nil
}

// run runs the test with a mutation, or with none, and returns its output.
func (t unitTest) run(ctx context.Context, m *mutants, mutation string) string {
	c := exec.CommandContext(ctx, m.binary(t.pkg), //nolint:gosec // this process has built it
		"-test.v", "-test.timeout=5m", "-test.run=^"+t.name+"$")
	c.Dir = filepath.Join(m.module, t.pkg)
	c.Env = append(os.Environ(), mutationVariable+"="+mutation, "RAPID_NOFAILFILE=true")
	output, err := c.CombinedOutput()
	if err != nil {
		return fmt.Sprintln(string(output), err)
	}
	return string(output)
}

// trial catches a mutation with the checker, under a fault and with settings that reveal it within
// seconds.
type trial struct {
	// fault is empty for a calm run.
	fault    string
	settings func(*engine.Settings)
}

func (trial) program() string { return "" }

// catch runs the mutant with each seed. A correct node then runs for as long as the slowest catch
// took, and a bound more.
func (t trial) catch(ctx context.Context, m *mutants, o *Options,
	name string) (v verdict, _ error) {
	s := o.Defaults
	brief(&s)
	t.settings(&s)
	s.Binary, s.Environment = m.binary(""), []string{mutationVariable + "=" + name}
	s.Faults = strings.Fields(t.fault)
	if s.Until == nil {
		s.Until = catching()
	}
	s.Calm = s.Calm || t.fault == ""
	caught, slowest := 0, 0.0
	for seed := range o.Seeds {
		s.Seed = uint64(seed + 1)
		report, err := runTrial(ctx, o.Scenario, s)
		if err != nil {
			return v, err
		}
		broke := func(r checker.Rule) bool { return report.Violations[string(r)] > 0 }
		if slices.ContainsFunc(s.Until, broke) {
			caught++
			slowest, v.evidence = max(slowest, report.FirstViolation), report.Histories[0]
		}
	}
	v.summary = fmt.Sprintf("caught with %d of %d seeds within %.1f s", caught, o.Seeds, slowest)
	v.caught = 10*caught >= 9*o.Seeds
	if !v.caught {
		v.summary = fmt.Sprintf("NOT caught with %d of %d seeds", o.Seeds-caught, o.Seeds)
		return v, nil
	}
	s.Binary, s.Environment, s.Seed = o.Binary, nil, 1
	s.For = time.Duration(slowest*float64(time.Second)) + s.Bound
	report, err := runTrial(ctx, o.Scenario, s)
	if err == nil && len(report.Violations) > 0 {
		err = fmt.Errorf("%w: %v\n%s", errUncontrolled, report.Violations, report.Histories[0])
	}
	return v, err
}

// healing catches a mutation that breaks no promise: after one fault, the cluster does not heal.
type healing trial

func (healing) program() string { return "" }

func (t healing) catch(ctx context.Context, m *mutants, o *Options, name string) (verdict, error) {
	s := o.Defaults
	brief(&s)
	t.settings(&s)
	s.Faults = strings.Fields(t.fault)
	s.For = 0
	s.OnlyPromise = true
	s.Heal = 20 * time.Second

	s.Binary = o.Binary
	report, err := runTrial(ctx, o.Scenario, s)
	if err != nil {
		return verdict{}, err
	}
	if broken := report.Unhealed(); len(broken) > 0 {
		return verdict{}, fmt.Errorf("%w: %s", errUncontrolled, broken[0])
	}

	s.Binary = m.binary("")
	s.Environment = []string{mutationVariable + "=" + name}
	v := verdict{caught: true, summary: fmt.Sprintf("caught with %d of %[1]d seeds", o.Seeds)}
	for seed := range o.Seeds {
		s.Seed = uint64(seed + 1)
		report, err := runTrial(ctx, o.Scenario, s)
		if err != nil {
			return verdict{}, err
		}
		if len(report.Unhealed()) == 0 {
			return verdict{summary: fmt.Sprintf("NOT caught with seed %d", s.Seed)}, nil
		}
		v.evidence = strings.Join(report.Unhealed(), "\n") + "\n"
	}
	return v, nil
}

// catching returns the rules that catch a mutation. Others may be broken in passing.
func catching() []checker.Rule {
	return []checker.Rule{
		checker.RuleFresh, checker.RuleAge, checker.RuleKnownOld, checker.RuleDecision,
		checker.RuleCurrent, checker.RuleGrant, checker.RuleTorn, checker.RuleEventOnly,
	}
}

func runTrial(ctx context.Context, scenario engine.Scenario,
	s engine.Settings) (_ *engine.Report, err error) {
	if s.Dir, err = os.MkdirTemp("", "chaos"); err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(s.Dir) }()
	return engine.Execute(ctx, &scenario, s)
}

// brief changes settings so that much happens in little time. The nodes get the smallest times
// that their configuration allows. Neither audits nor the reads for max_lag repair a mistake. A run
// ends when it catches the mutation, so only a miss takes the whole time.
func brief(s *engine.Settings) {
	s.Nodes, s.Tenants, s.Calm = 1, 30, false
	s.Audits, s.MaxLag = 0, 0
	s.Heal = 0
	s.For, s.Hold, s.Quiet = 2*time.Minute, 1200*time.Millisecond, 300*time.Millisecond
	s.Heartbeat, s.ProofTTL = 100*time.Millisecond, 300*time.Millisecond
	s.Bound = 1300 * time.Millisecond
	s.TTL, s.MaxStale = 8*time.Second, 2*time.Second
	s.Writes, s.Reads, s.Readers, s.SlowOrigin = 40, 800, 32, 10
}

// fewTenants concentrates the changes on a few entries.
func fewTenants(s *engine.Settings) { s.Tenants, s.Hot = 6, 3 }
