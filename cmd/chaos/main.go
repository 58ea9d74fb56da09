// Command chaos tries to make nodes of Tenantry break their promise. It runs real nodes, a real
// Redis, and an origin under faults, and checks every answer. Its subcommands measure nodes in
// the same way. "chaos mutations" shows that the checks find broken nodes.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/nemesis"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// errFailed means that the nodes ran but failed.
var errFailed = errors.New("an answer broke the promise, a limit was missed, or a fault has stayed")

// run returns the exit status: 0 if the nodes passed, 1 if they failed, 2 if the run itself did.
func run(args []string, out, errs io.Writer) int {
	logging.Disable() // go-redis writes each failed dial to stderr
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	all := commands()
	root := all[0].cobra()
	for _, c := range all[1:] {
		root.AddCommand(c.cobra())
	}
	root.AddCommand(badDayCommand(), overloadCommand(), mutationsCommand())
	root.AddCommand(bareCommand(), podCommand())
	root.SetArgs(args)
	root.SetOut(out)
	root.SetErr(errs)
	err := root.ExecuteContext(ctx)
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	switch {
	case err == nil:
		return 0
	case errors.Is(err, errFailed):
		fmt.Fprintln(errs, "chaos:", err)
		return 1
	default:
		fmt.Fprintln(errs, "chaos:", err)
		return 2
	}
}

// command runs a scenario.
type command struct {
	name, short, long, example string
	// flags are the names of the flags that only some commands have.
	flags string
	// settings changes the default settings.
	settings func(*engine.Settings)
	// variant changes the settings of one run, after the flags.
	variant func(*engine.Settings)
	// nodes, tenants, and faults have a run for each combination. Without faults, a run uses all
	// that the flag --faults names.
	nodes, tenants []int
	faults         []string
	together       bool // one run for all faults
	// minNodes is the smallest cluster.
	minNodes int
	engine.Scenario
}

// options are the flags that are not settings of a single run.
type options struct {
	nodes, tenants []int
	keep, output   string
}

func (c *command) cobra() *cobra.Command {
	s := defaults(c.settings)
	o := options{nodes: c.nodes, tenants: c.tenants}
	s.Faults = c.faults
	cmd := &cobra.Command{
		Use: c.name, Short: c.short, Long: c.long, Example: c.example,
		Args: cobra.NoArgs, SilenceErrors: true, SilenceUsage: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			report, err := c.run(cmd.Context(), s, o, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			if err := report.SaveViolations(o.keep); err != nil {
				return err
			}
			if o.output == "json" {
				e := json.NewEncoder(cmd.OutOrStdout())
				e.SetIndent("", "  ")
				err = e.Encode(report)
			} else {
				err = report.Print(cmd.OutOrStdout(), c.Columns, s.Bound)
			}
			if err == nil && !report.Passed() {
				err = errFailed
			}
			return err
		},
	}
	var some pflag.FlagSet
	addFlags(cmd.Flags(), &s, &o)
	addSpecialFlags(&some, &s)
	some.VisitAll(func(f *pflag.Flag) {
		if slices.Contains(strings.Fields(c.flags), f.Name) {
			cmd.Flags().AddFlag(f)
		}
	})
	_ = cmd.MarkFlagRequired("previous") // fails for the commands without it
	return cmd
}

const plaintextHelp = "use no tokens, TLS, or keys for the gossip"

// addFlags adds the flags that all commands have.
func addFlags(f *pflag.FlagSet, s *engine.Settings, o *options) {
	f.IntSliceVar(&o.nodes, "nodes", o.nodes, "number of nodes; a run for each")
	f.IntSliceVar(&o.tenants, "tenants", o.tenants, "number of tenants; a run for each")
	f.Uint64Var(&s.Seed, "seed", s.Seed, "seed for changes, reads, and faults")
	f.Float64Var(&s.Writes, "writes", s.Writes, "changes per second")
	f.Float64Var(&s.Reads, "reads", s.Reads, "requests per second; a quarter are batches of 24")
	f.IntVar(&s.Readers, "readers", s.Readers, "concurrent requests")
	f.DurationVar(&s.Timeout, "timeout", s.Timeout, "of reads; decisions get twice (default 1.5s)")
	f.Float64Var(&s.Copies, "copies", s.Copies, "reads per second through near caches, in addition")
	f.IntVar(&s.SlowOrigin, "slow-origin", s.SlowOrigin, "slow answers of the origin per thousand")
	f.DurationVar(&s.Bound, "bound", s.Bound, "coherence.bound of the nodes")
	f.DurationVar(&s.ProofTTL, "proof-ttl", s.ProofTTL, "coherence.proof_ttl of the nodes")
	f.DurationVar(&s.Heartbeat, "heartbeat", s.Heartbeat, "redis.heartbeat of the nodes")
	f.DurationVar(&s.TTL, "ttl", s.TTL, "ttl of critical kinds")
	f.DurationVar(&s.MaxStale, "max-stale", s.MaxStale, "max_stale of critical kinds")
	f.DurationVar(&s.MaxLag, "max-lag", s.MaxLag, "origin.max_lag of the nodes")
	f.IntVar(&s.Audits, "audits", s.Audits, "telemetry.audit_per_second of the nodes")
	f.BoolVar(&s.LiveBalances, "live-balances", s.LiveBalances, "balances as in crm-live, not crm")
	f.BoolVar(&s.EventBalances, "event-balances", false, "balances as in crm-events, not crm-live")
	f.BoolVar(&s.Plaintext, "plaintext", s.Plaintext, plaintextHelp)
	f.DurationVar(&s.Heal, "heal", s.Heal, "longest time until the cluster is healthy in the end")
	f.StringVar(&s.RedisServer, "redis-server", s.RedisServer, "binary of Redis or Valkey")
	f.StringVar(&s.Binary, "binary", "bin/tenantry", "path of the node's binary")
	f.StringVar(&o.keep, "keep", "", "folder for configurations, logs, and violations")
	f.StringVarP(&o.output, "output", "o", "text", "text or json")
}

// addSpecialFlags adds the flags that only some commands have.
func addSpecialFlags(f *pflag.FlagSet, s *engine.Settings) {
	f.StringVar(&s.Redis, "redis", s.Redis, "the bus: "+strings.Join(testbed.RedisModes(), ", "))
	f.StringVar(&s.OriginType, "origin", s.OriginType, "the origin: http or postgres")
	f.StringVar(&s.PostgresBin, "postgres-bin", "", "folder with the programs of another PostgreSQL")
	f.StringVar(&s.PgBouncer, "pgbouncer", "", "binary of a PgBouncer for the nodes (default none)")
	f.BoolVar(&s.MutualTLS, "tls", s.MutualTLS, "also use TLS to Redis, and certificates of clients")
	f.Float64Var(&s.Decisions, "decisions", s.Decisions, "calls of Authorize per second, in addition")
	f.Float64Var(&s.HotDecisions, "hot-decisions", s.HotDecisions,
		"further ones for a few tenants, with three or more nodes")
	f.Float64Var(&s.HotReads, "hot-reads", s.HotReads,
		"further requests per second for entries of a few tenants, with three or more nodes")
	f.Float64Var(&s.Libraries, "libraries", s.Libraries,
		"calls per second through the Go and TypeScript libraries, in addition; needs Node.js")
	f.IntVar(&s.Current, "current", s.Current, "percentage of changes that current requests follow")
	f.IntVar(&s.Scenes, "scenes", s.Scenes,
		"further tenants whose commits widen and narrow at once, with rolled-back and replayed events")
	f.IntVar(&s.BusyWallets, "busy-wallets", 0, "balances with a debit every 25 ms and slow reads")
	f.DurationVar(&s.Grace, "grace", s.Grace, "coherence.grace of the nodes; --max-stale limits it")
	f.BoolVar(&s.ConfirmNo, "confirm-no", false, "decisions.confirm_no of the nodes")
	f.BoolVar(&s.Ends, "ends", false, "let rows of PostgreSQL end at times")
	f.BoolVar(&s.NullTenants, "null-tenants", false, "let some rows of PostgreSQL concern all tenants")
	f.BoolVar(&s.Topics, "topics", false,
		"let kinds of PostgreSQL follow events too, so that scenes can publish wrong ones")
	f.DurationVar(&s.Poll, "poll", s.Poll, "origin.postgres.poll of the nodes")
	f.BoolVar(&s.RelaxedProofs, "relaxed-proofs", s.RelaxedProofs,
		"origin.postgres.relaxed_proofs of the nodes")
	f.BoolVar(&s.SaaS, "saas", false, "the preset saas: accounts, plans, exceptions, and quantities")
	f.DurationVar(&s.For, "for", s.For, "duration of a run")
	f.DurationVar(&s.Hold, "hold", s.Hold, "duration of a fault")
	f.DurationVar(&s.Quiet, "quiet", s.Quiet, "time between two faults or steps")
	f.IntVar(&s.Hot, "hot", s.Hot, "number of tenants that get most of the changes (default all)")
	f.IntVar(&s.Items, "items", s.Items, "items of each of five families per tenant")
	f.StringSliceVar(&s.Faults, "faults", s.Faults, "names of the faults (default all)")
	f.StringSliceVar(&s.MoreFaults, "more-faults", nil, "names of faults besides the default ones")
	f.BoolVar(&s.Overlap, "overlap", false, "inject faults into nodes, Redis, and origin at once")
	f.Float64Var(&s.Fresh, "fresh", s.Fresh,
		"smallest percentage of critical reads that are FRESH from memory; 0 means any")
	f.BoolVar(&s.OnlyPromise, "only-promise", false, "do not judge timeouts and the share of hits")
	f.IntVar(&s.Resyncs, "resyncs", s.Resyncs, "coherence.resync_per_second of the nodes")
	f.IntVar(&s.Times, "times", s.Times, "number of measurements or faults")
	f.Float64Var(&s.Slack, "slack", s.Slack, "MB by which memory may grow in addition")
	f.StringVar(&s.Previous, "previous", "", "path of the previous version's binary (required)")
	f.BoolVar(&s.BuiltIn, "preset", false, "use each binary's preset crm-live, not a kinds file")
	f.StringSliceVar(&s.Changed, "changed", nil,
		"lists whose kinds differ between those presets on purpose, such as roles")
	f.DurationVar(&s.Handover, "handover", s.Handover, "warm_timeout and drain_timeout of the nodes")
	f.DurationVar(&s.Settle, "settle", s.Settle, "longest time until the cluster has adapted")
	f.DurationVar(&s.Slowest, "slowest", s.Slowest, "longest read after a node was killed")
	f.Float64Var(&s.Slower, "slower", s.Slower,
		"largest factor between the p99 of a step and of the start; 0 means any")
}

// run runs the scenario for each combination of nodes, tenants, and faults.
func (c *command) run(ctx context.Context, s engine.Settings, o options,
	progress io.Writer) (*engine.Report, error) {
	if err := c.validate(&s, o); err != nil {
		return nil, err
	}
	variants, err := c.variants(s, o)
	if err != nil {
		return nil, err
	}
	dir := o.keep
	if dir == "" {
		if dir, err = os.MkdirTemp("", "chaos"); err != nil {
			return nil, err
		}
		defer func() { _ = os.RemoveAll(dir) }()
	}
	var all *engine.Report
	for i, v := range variants {
		name := fmt.Sprintf("%d-nodes-%d-tenants", v.Nodes, v.Tenants)
		if len(c.faults) > 0 && !c.together {
			name += "-" + v.Faults[0]
		}
		fmt.Fprintf(progress, "run %d of %d: %s\n", i+1, len(variants), name)
		v.Dir = filepath.Join(dir, name)
		report, err := engine.Execute(ctx, &c.Scenario, v)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", name, err)
		case all == nil:
			all = report
		default:
			all.Add(report)
		}
	}
	return all, nil
}

func (c *command) validate(s *engine.Settings, o options) error {
	if len(o.nodes) == 0 || slices.Min(o.nodes) < max(c.minNodes, 1) {
		return fmt.Errorf("--nodes must be at least %d", max(c.minNodes, 1))
	}
	if len(o.tenants) == 0 || slices.Min(o.tenants) < 1 || s.Items < 1 {
		return errors.New("--tenants and --items must be at least 1")
	}
	if s.Scenes < 0 {
		return errors.New("--scenes must be at least 0")
	}
	if modes := testbed.RedisModes(); !slices.Contains(modes, s.Redis) {
		return fmt.Errorf("--redis must be one of %s", strings.Join(modes, ", "))
	}
	if s.MutualTLS && s.Redis != testbed.Standalone {
		return errors.New("--tls needs --redis standalone")
	}
	if s.MutualTLS && s.Plaintext {
		return errors.New("--plaintext works without --tls, and not for the commands secure and alerts")
	}
	changesKinds := slices.ContainsFunc(slices.Concat(s.Faults, s.MoreFaults), nemesis.ChangesKinds)
	if changesKinds && !s.LiveBalances {
		return errors.New("a change of kinds needs --live-balances")
	}
	return validateOrigin(s)
}

func validateOrigin(s *engine.Settings) error {
	switch isPostgres := s.OriginType == testbed.Postgres; {
	case !isPostgres && s.OriginType != testbed.HTTP:
		return errors.New("--origin must be http or postgres")
	case !isPostgres && (s.Ends || s.NullTenants || s.PostgresBin+s.PgBouncer != ""):
		return errors.New("--ends, --null-tenants, --postgres-bin, and --pgbouncer " +
			"need --origin postgres")
	case s.Topics && (!isPostgres || s.Redis == testbed.NoRedis):
		return errors.New("--topics needs --origin postgres, and a Redis")
	case !isPostgres && s.Redis == testbed.NoRedis:
		return errors.New("--redis none needs --origin postgres")
	case isPostgres && (s.SaaS || !s.LiveBalances):
		return errors.New("--origin postgres has live balances, and works without --saas")
	case s.EventBalances && (isPostgres || s.SaaS || s.BuiltIn || s.Shape != nil):
		return errors.New("--event-balances needs --origin http, and works without --saas and presets")
	case s.BusyWallets > 0 && (isPostgres || s.Writes == 0):
		return errors.New("--busy-wallets needs --origin http, and --writes above 0")
	case isPostgres && s.BuiltIn:
		return errors.New("--origin postgres has its own kinds, and works without --preset")
	}
	return nil
}

// variants returns the settings of each run.
func (c *command) variants(s engine.Settings, o options) (all []engine.Settings, err error) {
	faults := [][]string{s.Faults}
	if len(c.faults) > 0 && !c.together {
		faults = slices.Collect(slices.Chunk(s.Faults, 1))
	}
	for _, s.Nodes = range o.nodes {
		known := c.faults
		if len(known) == 0 {
			known = nemesis.Names(&s.Config)
		}
		if err := nemesis.Check(slices.Concat(s.Faults, s.MoreFaults), known); err != nil {
			return nil, err
		}
		for _, s.Tenants = range o.tenants {
			for _, one := range faults {
				v := s
				v.Faults = one
				if c.variant != nil {
					c.variant(&v)
				}
				all = append(all, v)
			}
		}
	}
	return all, nil
}
