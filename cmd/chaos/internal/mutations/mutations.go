package mutations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// mutation breaks one rule of DESIGN.md in the source of a node.
type mutation struct {
	name, rule string
	edits      []edit
	by         catcher
}

// catcher is a [trial], a [healing], or a [unitTest].
type catcher interface {
	// program returns the argument of [mutants.build].
	program() string
	// catch runs with the mutation and without it. It returns an error if a correct node fails.
	catch(ctx context.Context, m *mutants, o *Options, name string) (verdict, error)
}

// verdict is the result of a mutation.
type verdict struct {
	caught bool
	// summary is one line. evidence is a history, or the output of a test.
	summary, evidence string
}

// mutations returns every mutation, those with the longest trials first. Choose short texts that
// survive a rewrite of the code around them: TestMutationsApply fails when one no longer occurs.
func mutations() []mutation {
	return slices.Concat(healMutations(),
		modeMutations(), lagMutations(), busMutations(), nearMutations(),
		hotMutations(), replayMutations(), peekMutations(), surveyMutations(), replicaMutations(),
		disputeMutations(), decisionMutations(), currentMutations(), timeMutations(), cacheMutations(),
		shortcutMutations(), confirmMutations(), queueMutations(), spellingMutations(),
		postgresMutations(), deriveMutations(), changeMutations(), graceMutations(), retryMutations(),
		outageMutations(), balanceMutations(), grantMutations(), spanMutations(),
		originMutations(), loanMutations())
}

// errUncontrolled means that a check is wrong, so that its mutation proves nothing.
var errUncontrolled = errors.New("a correct node failed")

// ErrNotCaught means that a check has missed its mutation.
var ErrNotCaught = errors.New("not caught")

// Options select the mutations, and say how to try them.
type Options struct {
	Binary   string   // path of a correct node's binary
	Seeds    int      // runs of each trial, at least 1
	Parallel int      // mutations that run side by side, at least 1
	Only     []string // names of the mutations; empty means all
	Verbose  bool     // also print the history or the test failure of each mutation

	// Each trial runs Scenario, with its own changes to Defaults.
	Scenario engine.Scenario
	Defaults engine.Settings
}

// selected returns the mutations that the options select.
func (o *Options) selected() ([]mutation, error) {
	if o.Seeds < 1 || o.Parallel < 1 {
		return nil, errors.New("--seeds and --parallel must be at least 1")
	}
	var names []string
	var chosen []mutation
	for _, m := range mutations() {
		names = append(names, m.name)
		if len(o.Only) == 0 || slices.Contains(o.Only, m.name) {
			chosen = append(chosen, m)
		}
	}
	for _, name := range o.Only {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("unknown mutation %q, want one of %s", name, strings.Join(names, ", "))
		}
	}
	return chosen, nil
}

// Run tries the selected mutations, and prints a line for each. It needs the go command, and a
// working directory in the source tree. An error other than [ErrNotCaught] means that the run
// itself has failed.
func (o *Options) Run(ctx context.Context, out io.Writer) error {
	chosen, err := o.selected()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	source, err := newMutants(ctx, dir)
	if err != nil {
		return err
	}
	// All builds come first, because they would disturb the trials.
	built := make(map[string]bool)
	for _, m := range chosen {
		if program := m.by.program(); !built[program] {
			built[program] = true
			if err := source.build(ctx, program); err != nil {
				return err
			}
		}
	}
	return o.try(ctx, out, source, chosen)
}

// try tries all mutations, also after one has failed.
func (o *Options) try(ctx context.Context, out io.Writer, source *mutants,
	chosen []mutation) error {
	var mu sync.Mutex
	var broken error
	var missed []string
	caught := 0
	var g errgroup.Group
	g.SetLimit(o.Parallel)
	for _, m := range chosen {
		g.Go(func() error {
			v, err := m.by.catch(ctx, source, o, m.name)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				broken = errors.Join(broken, fmt.Errorf("%s: %w", m.name, err))
				return nil
			case v.caught:
				caught++
			default:
				missed = append(missed, m.name)
			}
			if !o.Verbose {
				v.evidence = ""
			}
			_, err = fmt.Fprintf(out, "%s (%s): %s\n%s", m.name, m.rule, v.summary, v.evidence)
			return err
		})
	}
	if err := errors.Join(g.Wait(), broken); err != nil {
		return err
	}
	fmt.Fprintf(out, "caught %d of %d mutations\n", caught, len(chosen))
	if len(missed) > 0 {
		return fmt.Errorf("%w: %s", ErrNotCaught, strings.Join(missed, ", "))
	}
	return nil
}
