package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// badDayOptions are the flags of "chaos bad-day".
type badDayOptions struct {
	rows, clients         []string
	binary, keep          string
	parallel, tenants     int
	seed                  uint64
	watch                 time.Duration
	slack                 float64
	timeline, limitWarmUp bool
	plaintext             bool
}

func badDayCommand() *cobra.Command {
	var o badDayOptions
	var rows strings.Builder
	for _, d := range badDays() {
		fmt.Fprintf(&rows, "\n  %-11s %s", d.name, d.what)
	}
	cmd := &cobra.Command{
		Use:   "bad-day",
		Short: "Show that nodes spare a limited origin when something fails",
		Long: `Runs two nodes with the preset crm-live and their defaults for each row. The origin has 20
workers. A request takes one for a log-normal time of 100 ms on average. One busy tenant waits
about 1 s longer. The origin finishes requests whose caller has left. Those are wasted.

100 decisions a second start on schedule. One is lost if it fails, is stale, or takes over 5 s. A
second is normal if 98 % of its decisions did not wait for the origin. Exit status 1 if an answer
broke the promise, or if a row missed a goal. The figures need a machine with spare time: "stall s"
is the longest time in which it did not run this command.

Rows:` + rows.String(),
		Example: "  chaos bad-day\n  chaos bad-day --rows drop,import --clients plain --timeline",
		Args:    cobra.NoArgs, SilenceErrors: true, SilenceUsage: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.rows, "rows", nil, "names of the rows (default all)")
	f.StringSliceVar(&o.clients, "clients", []string{"plain", "near"},
		"plain calls a random ready node; near uses the Go library with a near cache")
	f.IntVar(&o.parallel, "parallel", 3, "number of rows that run side by side")
	f.IntVar(&o.tenants, "tenants", 900, "number of tenants")
	f.Uint64Var(&o.seed, "seed", 1, "seed for decisions and changes")
	f.DurationVar(&o.watch, "watch", 0, "longest time that a row goes on after its incident; 0: any")
	f.Float64Var(&o.slack, "slack", 0,
		"seconds that are added to each goal in seconds, for a machine with other load")
	f.BoolVar(&o.timeline, "timeline", false, "print each second of each row")
	f.BoolVar(&o.plaintext, "plaintext", false, plaintextHelp)
	f.BoolVar(&o.limitWarmUp, "limit-warm-up", false,
		"limit the origin's workers also while the tenants become active")
	f.StringVar(&o.binary, "binary", "bin/tenantry", "path of the node's binary")
	f.StringVar(&o.keep, "keep", "", "folder for configurations and logs (default: a temporary one)")
	return cmd
}

// dayRun is a row with one type of client, and its result.
type dayRun struct {
	badDay

	near   bool
	report *engine.Report
	err    error
}

// selected returns the runs that the flags select.
func (o *badDayOptions) selected() (runs []*dayRun, _ error) {
	if o.parallel < 1 || o.tenants < 1 {
		return nil, errors.New("--parallel and --tenants must be at least 1")
	}
	for _, client := range o.clients {
		if client != "plain" && client != "near" {
			return nil, fmt.Errorf("unknown client %q, want plain or near", client)
		}
	}
	var names []string
	for _, d := range badDays() {
		names = append(names, d.name)
		if len(o.rows) > 0 && !slices.Contains(o.rows, d.name) {
			continue
		}
		if slices.Contains(o.clients, "plain") {
			runs = append(runs, &dayRun{badDay: d})
		}
		if slices.Contains(o.clients, "near") && !d.noDecisions {
			d.name += "-near"
			runs = append(runs, &dayRun{badDay: d, near: true})
		}
	}
	for _, name := range o.rows {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("unknown row %q, want one of %s", name, strings.Join(names, ", "))
		}
	}
	if len(runs) == 0 {
		return nil, errors.New("--rows and --clients select nothing")
	}
	return runs, nil
}

// run plays the rows, and prints the details of each when it ends. A row that cannot run does not
// stop the others.
func (o *badDayOptions) run(ctx context.Context, out io.Writer) error {
	runs, err := o.selected()
	if err != nil {
		return err
	}
	dir := o.keep
	if dir == "" {
		if dir, err = os.MkdirTemp("", "chaos"); err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(dir) }()
	}
	var g errgroup.Group
	var printing sync.Mutex
	g.SetLimit(o.parallel)
	for _, r := range runs {
		if r.alone {
			_ = g.Wait() // the last call returns the error
		}
		g.Go(func() error {
			if r.report, r.err = o.play(ctx, r, dir); r.err != nil {
				return nil // the table reports it
			}
			printing.Lock()
			defer printing.Unlock()
			return r.printDetails(out, o.timeline)
		})
		if r.alone {
			_ = g.Wait()
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return printDays(out, runs, o.slack)
}

func (o *badDayOptions) play(ctx context.Context, r *dayRun, dir string) (*engine.Report, error) {
	day, s := usualDay(o.tenants)
	day.Near, day.LimitWarmUp = r.near, o.limitWarmUp
	s.Binary, s.Seed, s.Dir = o.binary, o.seed, filepath.Join(dir, r.name)
	s.Plaintext = o.plaintext
	r.change(&day, &s)
	if o.watch > 0 {
		day.Watch = min(day.Watch, o.watch)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	report, err := engine.Execute(ctx, day.Scenario(r.name), s)
	if err != nil {
		return nil, err
	}
	return report, report.SaveViolations(o.keep)
}

// printDetails prints the violations of a run, and its timeline on request.
func (r *dayRun) printDetails(out io.Writer, timeline bool) error {
	fmt.Fprintf(out, "%s: %s; %.0f s, %d events, failures %v, violations %v\n%s", r.name, r.what,
		r.report.Seconds, r.report.Events, r.report.Failures, r.report.Violations,
		strings.Join(r.report.Histories, ""))
	if file := r.report.ViolationsFile; file != "" {
		fmt.Fprintln(out, "all violations are in", file)
	}
	if !timeline {
		return nil
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "s\tmemory\twaited\tstale\tfailed\tlists\titems\twasted\t429\tqueue ms\t")
	for _, s := range r.report.Rows[0].Timeline {
		fmt.Fprintf(w, "%.0f\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t\n", s.At.Seconds(), s.Memory, s.Waited,
			s.Stale, s.Failed, s.Lists, s.Items, s.Wasted, s.Refused, s.Queue.Milliseconds())
	}
	return w.Flush()
}

// printDays prints the table, and returns an error unless all runs met their goals.
func printDays(out io.Writer, runs []*dayRun, slack float64) error {
	columns := []string{
		"lost %", "normal s", "requests", "wasted %", "queue s", "violations", "stall s",
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\nrow\t%s\tother goals\n", strings.Join(columns, "\t"))
	var missed []string
	var broken error
	for _, r := range runs {
		if r.err != nil {
			broken = errors.Join(broken, fmt.Errorf("%s: %w", r.name, r.err))
			continue
		}
		values := r.report.Rows[0].Values
		for _, n := range r.report.Violations {
			values["violations"] += float64(n)
		}
		cells := make([]string, len(columns))
		for i, name := range columns {
			cells[i] = figure(values[name])
		}
		var others []string
		for _, g := range slices.Concat(r.goals, commonGoals(), []goal{atMost("violations", 0)}) {
			text := figure(values[g.value]) + " " + g.String()
			if !g.met(values[g.value], slack) {
				missed = append(missed, fmt.Sprintf("MISSED  %s: %s %s\n", r.name, g.value, text))
			}
			if i := slices.Index(columns, g.value); i >= 0 {
				cells[i] = text
			} else if slices.Contains(r.goals, g) {
				others = append(others, g.value+" "+text)
			}
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", r.name, strings.Join(cells, "\t"), strings.Join(others, ", "))
	}
	fmt.Fprint(w, strings.Join(missed, ""))
	if err := errors.Join(w.Flush(), broken); err != nil || len(missed) == 0 {
		return err
	}
	return errFailed
}

// met reports whether a value is within the limit. A time may exceed it by slack seconds.
func (g goal) met(v, slack float64) bool {
	switch {
	case g.atLeast:
		return v >= g.limit
	case strings.HasSuffix(g.value, " s"):
		return v <= g.limit+slack
	}
	return v <= g.limit
}

// String returns the limit for the table.
func (g goal) String() string {
	if g.atLeast {
		return "(≥ " + figure(g.limit) + ")"
	}
	return "(≤ " + figure(g.limit) + ")"
}

// figure returns a value with up to two decimals.
func figure(v float64) string {
	if math.IsInf(v, 1) {
		return "never"
	}
	return strconv.FormatFloat(math.Round(100*v)/100, 'f', -1, 64)
}
