package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
)

// mutation breaks one rule of docs/design.md in the source of a node.
type mutation struct {
	name, rule string
	edits      []edit
	by         catcher
}

// catcher is a [trial] or a [unitTest].
type catcher interface {
	// program returns the argument of [mutants.build].
	program() string
	// catch runs with the mutation and without it. It returns an error if a correct node fails.
	catch(ctx context.Context, m *mutants, o *mutationOptions, name string) (verdict, error)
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
	return slices.Concat(modeMutations(), lagMutations(), busMutations(), nearMutations(),
		replayMutations(), peekMutations(), surveyMutations(), replicaMutations(),
		disputeMutations(), decisionMutations(), currentMutations(), timeMutations(), cacheMutations(),
		shortcutMutations(), confirmMutations(), queueMutations(), spellingMutations(),
		postgresMutations(), deriveMutations(), changeMutations(), graceMutations())
}

// errUncontrolled means that a check is wrong, so that its mutation proves nothing.
var errUncontrolled = errors.New("a correct node failed")

// mutationOptions are the flags of "chaos mutations".
type mutationOptions struct {
	binary          string
	seeds, parallel int
	only            []string
	verbose         bool
}

func mutationsCommand() *cobra.Command {
	var o mutationOptions
	c := &cobra.Command{
		Use:   "mutations",
		Short: "Show that the checker and the tests catch nodes that break a rule",
		Long: `Breaks one rule at a time. Runs that node under the faults that reveal the mistake, or runs
the unit test of the rule. A correct node must pass the same run. Needs the go command and the
source tree. Exit status 1 if a test misses its mutation, or a trial with more than one of ten
seeds.`,
		Example: "  chaos mutations\n  chaos mutations --only lease,etag --seeds 3 --verbose",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return o.run(c.Context(), c.OutOrStdout()) },
	}
	f := c.Flags()
	f.StringVar(&o.binary, "binary", "bin/tenantry", "path of a correct node's binary")
	f.IntVar(&o.seeds, "seeds", 1, "number of runs of each trial")
	f.IntVar(&o.parallel, "parallel", 2, "number of mutations that run side by side")
	f.StringSliceVar(&o.only, "only", nil, "names of the mutations (default all)")
	f.BoolVar(&o.verbose, "verbose", false, "print the history or the test failure of each mutation")
	return c
}

// selected returns the mutations that the flags select.
func (o *mutationOptions) selected() ([]mutation, error) {
	if o.seeds < 1 || o.parallel < 1 {
		return nil, errors.New("--seeds and --parallel must be at least 1")
	}
	var names []string
	var chosen []mutation
	for _, m := range mutations() {
		names = append(names, m.name)
		if len(o.only) == 0 || slices.Contains(o.only, m.name) {
			chosen = append(chosen, m)
		}
	}
	for _, name := range o.only {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("unknown mutation %q, want one of %s", name, strings.Join(names, ", "))
		}
	}
	return chosen, nil
}

func (o *mutationOptions) run(ctx context.Context, out io.Writer) error {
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
func (o *mutationOptions) try(ctx context.Context, out io.Writer, source *mutants,
	chosen []mutation) error {
	var mu sync.Mutex
	var broken error
	var missed []string
	caught := 0
	var g errgroup.Group
	g.SetLimit(o.parallel)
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
			if !o.verbose {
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
		return fmt.Errorf("%w: not caught: %s", errFailed, strings.Join(missed, ", "))
	}
	return nil
}
