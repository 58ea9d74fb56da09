package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/logs"
)

func serveCommand(env environment) *cobra.Command {
	var file string
	var insecure bool
	c := &cobra.Command{
		Use:   "serve [--config] FILE",
		Short: "Run a node",
		Long: `Run a node of a cluster. With redis.mode none, run a replica, which needs only
PostgreSQL.

SIGTERM, Ctrl-C, and "tenantry drain" start a graceful shutdown: the node leaves
the ring, hands its tenants over to the other nodes, and finishes the requests
in flight. This takes at most cluster.drain_timeout. A second signal ends the
process at once.

The node reloads its configuration within 10 s after the file or a file that it
names has changed (hot reload), and at once on SIGHUP. Limits, kinds, tokens,
certificates, the log level, and the gossip keys change in the running node.
Other changes need a restart, and the log names them. An invalid configuration
changes nothing.

An environment variable overrides each key: TENANTRY_LISTEN_RPC sets
listen.rpc. REDIS_HOST, REDIS_PORT, REDIS_USERNAME, and REDIS_PASSWORD work
too. "tenantry config show" prints the result.`,
		Example: `  tenantry serve --config tenantry.yaml

  # Configure the node by the environment alone
  REDIS_HOST=redis TENANTRY_ORIGIN_URL=http://wrapper:9000 tenantry serve`,
		Args: argsAndFile(0, "config"),
		RunE: func(c *cobra.Command, _ []string) error {
			return serve(c.Context(), env, file, insecure, c.OutOrStdout(), c.ErrOrStderr())
		},
	}
	registerConfig(c, &file)
	c.Flags().BoolVar(&insecure, "insecure", false,
		"accept connections from other hosts without authentication")
	return c
}

// registerConfig adds the flag --config of a command that runs without a file, too.
func registerConfig(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, "config", "",
		"configuration `FILE` (default: built-in defaults and the environment)")
}

// loadConfig reads a configuration. An invalid one ends the command with exitUsage.
func loadConfig(env environment, file string) (*config.Config, error) {
	cfg, err := config.Load(file, env.variables)
	if err != nil {
		return nil, configError(err)
	}
	return cfg, nil
}

func configError(err error) error {
	return &exitError{exitUsage, fmt.Errorf("invalid configuration:\n%w", err)}
}

// serve runs a node until ctx ends.
func serve(ctx context.Context, env environment, file string, insecure bool,
	out, errs io.Writer) error {
	hups := env.catchHangups() // an early SIGHUP waits instead of ending the process
	r, err := node.NewReloader(file, env.variables, insecure)
	if err != nil {
		return configError(err)
	}
	cfg := r.Config()
	if reasons := config.Insecure(cfg); len(reasons) > 0 && !insecure {
		return &exitError{exitUsage, fmt.Errorf("refusing to serve without protection:\n  %s\n"+
			"listen on loopback, or pass --insecure if the network is private",
			strings.Join(reasons, "\n  "))}
	}
	out, errs = logs.Streams(out, errs)
	log, lines := startLog(&cfg.Telemetry, r.Level(), errs)
	defer lines.Close()
	node.LogNotices(log, cfg)
	process := node.Environment{Release: release, Decisions: out}
	n, err := node.New(cfg, thisBuild().version, log, process)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	n.TuneCollector()
	n.Register(lines.Metric())
	log.Info("serving", "rpc", n.RPC(), "admin", n.Admin(), "version", thisBuild().version)
	log.Info("rules in force", "rules", n.Rules())
	err = r.Serve(ctx, n, hups)
	log.Info("stopped")
	return err
}

// startLog returns the configured logger of a command that serves, also for package log. It drops
// lines if nobody reads them. The caller closes the writer at the end.
func startLog(t *config.Telemetry, level *slog.LevelVar, errs io.Writer) (*slog.Logger,
	*logs.Writer) {
	if errs == os.Stderr {
		errs = logs.Open()
	}
	var log *slog.Logger
	w := logs.New(errs, func(lines uint64) {
		log.Warn("log lines dropped, because nobody read them in time", "lines", lines)
	})
	level.Set(t.Level())
	o := &slog.HandlerOptions{Level: level, ReplaceAttr: likeJSON}
	if t.LogFormat == "json" {
		log = slog.New(slog.NewJSONHandler(w, o))
	} else {
		log = slog.New(slog.NewTextHandler(w, o))
	}
	slog.SetDefault(log)
	return log, w
}

// likeJSON writes durations and large numbers in the log as tables and the JSON of commands do.
func likeJSON(_ []string, a slog.Attr) slog.Attr {
	switch a.Value.Kind() {
	case slog.KindDuration:
		a.Value = slog.StringValue(durationText(a.Value.Duration()))
	case slog.KindUint64:
		a.Value = slog.StringValue(countText(a.Value.Uint64()))
	}
	return a
}

func configCommand(env environment) *cobra.Command {
	c := &cobra.Command{
		Use: "config", Short: "Check or print a configuration",
		Example: "  tenantry config check tenantry.yaml",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(configCheckCommand(env), configShowCommand(env))
	return c
}

func configCheckCommand(env environment) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use:   "check FILE",
		Short: "Validate a configuration file",
		Long: `Validate a configuration file, the TENANTRY_* variables, and the kinds file it
names.

The command reports every mistake at once, each with its line and key.`,
		Example: "  tenantry config check tenantry.yaml",
		Args:    requiredFile("config"),
		RunE:    func(c *cobra.Command, _ []string) error { return configCheck(c, env, file) },
	}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE`")
	return c
}

func configCheck(c *cobra.Command, env environment, file string) error {
	cfg, err := loadConfig(env, file)
	if err != nil {
		return err
	}
	set, err := cfg.Kinds.Set()
	if err == nil {
		err = set.CheckStamps()
	}
	if err != nil {
		return configError(err)
	}
	printRules(c.OutOrStdout(), cfg.Rules(set))
	for _, text := range node.Notices(cfg) {
		fmt.Fprintln(c.OutOrStdout(), "note: "+text)
	}
	for _, text := range config.Insecure(cfg) {
		fmt.Fprintln(c.OutOrStdout(), "note: needs --insecure: "+text)
	}
	fmt.Fprintln(c.OutOrStdout(), file+": valid")
	return nil
}

func printRules(w io.Writer, rules string) { fmt.Fprintln(w, "rules in force:", printable(rules)) }

func configShowCommand(env environment) *cobra.Command {
	var file string
	var defaults bool
	c := &cobra.Command{
		Use:   "show [FILE]",
		Short: "Print the effective configuration",
		Long: `Print the configuration that a node would run with: the defaults, the file, and
the environment together. Secrets are masked.`,
		Example: `  tenantry config show --config tenantry.yaml

  # Start a new file, with every key and its description
  tenantry config show --defaults > tenantry.yaml`,
		Args: argsAndFile(0, "config"),
		RunE: func(c *cobra.Command, _ []string) error {
			if defaults {
				return config.Example(c.OutOrStdout())
			}
			cfg, err := loadConfig(env, file)
			if err != nil {
				return err
			}
			return config.Show(c.OutOrStdout(), cfg)
		},
	}
	registerConfig(c, &file)
	c.Flags().BoolVar(&defaults, "defaults", false,
		"print every key with its default and description instead")
	return c
}
