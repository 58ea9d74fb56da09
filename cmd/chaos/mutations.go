package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/chaos/internal/mutations"
)

func mutationsCommand() *cobra.Command {
	o := mutations.Options{Scenario: chaosCommand().Scenario, Defaults: defaults()}
	c := &cobra.Command{
		Use:   "mutations",
		Short: "Show that the checker and the tests catch nodes that break a rule",
		Long: `Breaks one rule at a time. Runs that node under the faults that reveal the mistake, or runs
the unit test of the rule. A correct node must pass the same run. Needs the go command and the
source tree. Exit status 1 if a test misses its mutation, or a trial with more than one of ten
seeds.`,
		Example: "  chaos mutations\n  chaos mutations --only lease,etag --seeds 3 --verbose",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			err := o.Run(c.Context(), c.OutOrStdout())
			if errors.Is(err, mutations.ErrNotCaught) {
				return fmt.Errorf("%w: %w", errFailed, err)
			}
			return err
		},
	}
	f := c.Flags()
	f.StringVar(&o.Binary, "binary", "bin/tenantry", "path of a correct node's binary")
	f.IntVar(&o.Seeds, "seeds", 1, "number of runs of each trial")
	f.IntVar(&o.Parallel, "parallel", 2, "number of mutations that run side by side")
	f.StringSliceVar(&o.Only, "only", nil, "names of the mutations (default all)")
	f.BoolVar(&o.Verbose, "verbose", false, "print the history or the test failure of each mutation")
	return c
}
