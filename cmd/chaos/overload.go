package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/chaos/internal/overload"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// overloadRow is an event that overloads nodes.
type overloadRow struct {
	name, what string
	// play records its results in the trial. An error means that the row could not run.
	play func(context.Context, *overloadTrial) error
}

// overloadRows returns all rows.
func overloadRows() []overloadRow {
	return []overloadRow{
		{"peak", "a node gets a multiple of its capacity, and then half of it", playPeaks},
		{"flood", "one tenant floods three nodes, far beyond its rate limit", playFloods},
		{"burst", "1,000 patient callers connect at once to a node without a quota", playBursts},
		{"join", "a fourth node joins at half of the capacity", playJoin},
		{"peak-join", "it joins at twice the capacity", playJoinInPeak},
		{"cold", "five nodes start cold under load, in plaintext and protected", playColdStarts},
		{"database", "five cold nodes load 200 tenants from a small PostgreSQL", playSmallDatabase},
		{"slots", "two replicas share 20 connections with the application", playFewConnections},
	}
}

// overloadTrial has the flags of "chaos overload", and its results.
type overloadTrial struct {
	rows, ways    []string
	factors       []float64
	binary, keep  string
	previous      string
	quota         float64
	memory        int // MiB
	timeout, peak time.Duration
	plaintext     bool

	out   io.Writer
	table table
}

func overloadCommand() *cobra.Command {
	var t overloadTrial
	var lists strings.Builder
	for _, r := range overloadRows() {
		fmt.Fprintf(&lists, "\n  %-9s %s", r.name, r.what)
	}
	lists.WriteString("\n\nWays:")
	for _, w := range overload.Ways() {
		fmt.Fprintf(&lists, "\n  %-9s %s", w.Name, w.What)
	}
	cmd := &cobra.Command{
		Use:   "overload",
		Short: "Show that nodes with a CPU quota serve their capacity in a peak, and recover",
		Long: `Runs each node in a cgroup with a CPU quota, which needs Linux and root. Its capacity is
what 32 patient callers get. Then requests leave at fixed times, whether or not earlier ones have an
answer. A caller gives up after the timeout, which closes a connection of HTTP/1.1 or Redis.

Prints the outcomes of the requests of each second, and a table for each row. "unsent" counts the
requests for which this command lacked CPU time or sockets. Exit status 1 if a row missed a goal.

Rows:` + lists.String(),
		Example: "  chaos overload\n  chaos overload --rows peak --ways http1,grpc --factors 5",
		Args:    cobra.NoArgs, SilenceErrors: true, SilenceUsage: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			t.out = cmd.OutOrStdout()
			return t.run(cmd.Context())
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&t.rows, "rows", nil, "names of the rows (default all)")
	f.StringSliceVar(&t.ways, "ways", nil, "names of the ways (default: each row chooses)")
	f.Float64SliceVar(&t.factors, "factors", []float64{1, 2, 5, 10}, "peaks, in capacities")
	f.DurationVar(&t.peak, "peak", 10*time.Second, "duration of a peak, in whole seconds")
	f.DurationVar(&t.timeout, "timeout", time.Second, "time after which a caller gives up")
	f.Float64Var(&t.quota, "quota", 0.1, "CPU time of each node, in cores")
	f.IntVar(&t.memory, "memory", 256, "limits.memory of each node, in MiB")
	f.BoolVar(&t.plaintext, "plaintext", false, plaintextHelp)
	f.StringVar(&t.binary, "binary", "bin/tenantry", "path of the node's binary")
	f.StringVar(&t.previous, "previous", "", "binary of a release to compare the peaks with")
	f.StringVar(&t.keep, "keep", "", "folder for configurations and logs (default: a temporary one)")
	return cmd
}

func (t *overloadTrial) validate() error {
	var rows, ways []string
	for _, r := range overloadRows() {
		rows = append(rows, r.name)
	}
	for _, w := range overload.Ways() {
		ways = append(ways, w.Name)
	}
	switch {
	case t.quota < 0.01:
		return errors.New("--quota must be at least 0.01")
	case t.peak < time.Second || t.peak%time.Second != 0:
		return errors.New("--peak must be a whole number of seconds, and at least 1s")
	case t.timeout <= 0 || len(t.factors) == 0 || slices.Min(t.factors) <= 0:
		return errors.New("--timeout and --factors must be above 0")
	}
	return errors.Join(checkNames("row", t.rows, rows), checkNames("way", t.ways, ways))
}

func checkNames(what string, names, known []string) error {
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("unknown %s %q, want one of %s", what, name, strings.Join(known, ", "))
		}
	}
	return nil
}

// run plays the rows one by one. A row that cannot run does not stop the others.
func (t *overloadTrial) run(ctx context.Context) (err error) {
	if err := t.validate(); err != nil {
		return err
	}
	if t.keep == "" {
		t.keep, err = os.MkdirTemp("", "chaos")
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(t.keep) }()
	}
	debug.SetGCPercent(400) // frequent collections would delay the start of a peak
	var broken error
	for _, r := range overloadRows() {
		if len(t.rows) > 0 && !slices.Contains(t.rows, r.name) {
			continue
		}
		if err := r.play(ctx, t); err != nil {
			broken = errors.Join(broken, fmt.Errorf("%s: %w", r.name, err))
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	isMet := t.table.write(t.out)
	if broken == nil && !isMet {
		return errFailed
	}
	return broken
}

// waysOr returns the ways that --ways names, or without it the given ones.
func (t *overloadTrial) waysOr(usual ...overload.Way) []overload.Way {
	if len(t.ways) == 0 {
		return usual
	}
	return slices.DeleteFunc(overload.Ways(), func(w overload.Way) bool {
		return !slices.Contains(t.ways, w.Name)
	})
}

// config returns the configuration of nodes with the flags' quota. The name is their folder.
func (t *overloadTrial) config(name string, nodes int) overload.Config {
	cfg := overload.Config{Config: defaults().Config, Tenants: 20, Items: 20}
	cfg.Binary = t.binary
	cfg.Dir = filepath.Join(t.keep, strings.ReplaceAll(name, " ", "-"))
	cfg.Nodes = nodes
	cfg.Quota = t.quota
	cfg.Plaintext = t.plaintext
	cfg.Direct = true
	cfg.Environment = []string{fmt.Sprintf("TENANTRY_LIMITS_MEMORY=%dMiB", t.memory)}
	return cfg
}

// startWarm starts nodes that have all tenants in memory.
func startWarm(ctx context.Context, cfg overload.Config) (*overload.Bed, error) {
	bed, err := overload.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := bed.Warm(ctx); err != nil {
		bed.Close()
		return nil, err
	}
	return bed, nil
}

const (
	// capacityFor is the duration of a measurement of the capacity.
	capacityFor = 3 * time.Second
	// Within rereadTime, nodes read their new tenants once more.
	rereadTime = testbed.DefaultMaxLag + 2*time.Second
)

// capacity returns the decisions a second that patient callers get from all nodes together.
func (t *overloadTrial) capacity(ctx context.Context, bed *overload.Bed,
	way overload.Way) (float64, error) {
	pool := bed.NewPool(way, time.Minute)
	defer pool.Close()
	return pool.Capacity(ctx, capacityFor)
}

// record prints the seconds of a load, and adds a line to the tables.
func (t *overloadTrial) record(name string, result *overload.Result, cells ...cell) {
	fmt.Fprintf(t.out, "%s:\n", name)
	result.Print(t.out)
	// A load that did not leave proves nothing.
	sent := measured("sent %", result.Total().SentPercent()).atLeast(90)
	t.table.add(name, append(cells, sent))
}
