package main

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/logs"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// devFlags are the flags of the command dev.
type devFlags struct {
	config.Dev

	env  environment
	file string
}

func devCommand(env environment) *cobra.Command {
	d := &devFlags{env: env}
	c := &cobra.Command{
		Use:   "dev [--config] FILE",
		Short: "Run a node for development and tests, without Redis or a migration",
		Long: `Run a node that reads your database or service for each answer, so a test
always sees its own commits. It needs no Redis, no tables in the file, and no
migration, and it writes nothing to the database.

It takes the file of production, and ignores the settings for the cluster, the
bus, TLS, and callers' tokens. It prints each decision, and reloads the file
when you save it. The database may be dropped and made again.`,
		Example: `  tenantry dev --config tenantry.yaml

  # Read the database of your tests, which need not exist yet
  tenantry dev tenantry.yaml --database postgres://app@localhost/test_app`,
		Args: requiredFile("config"),
		RunE: func(c *cobra.Command, _ []string) error { return d.run(c) },
	}
	c.Flags().StringVar(&d.file, "config", "", "configuration `FILE`")
	registerDatabase(c, &d.Database)
	c.Flags().StringVar(&d.Host, "host", "127.0.0.1", "`ADDRESS` to listen on, with the file's ports")
	c.Flags().BoolVar(&d.Insecure, "insecure", false,
		"accept other hosts and host names without authentication")
	return c
}

func (d *devFlags) run(c *cobra.Command) error {
	d.Host = strings.Trim(d.Host, "[]")
	if err := d.checkHost(); err != nil {
		return err
	}

	hups := d.env.catchHangups()
	r, err := node.NewDevReloader(d.file, d.env.variables, d.Dev)
	if err != nil {
		return configError(err)
	}
	cfg := r.Config()
	out, errs := logs.Streams(c.OutOrStdout(), c.ErrOrStderr())
	log, lines := startLog(&cfg.Telemetry, r.Level(), errs)
	defer lines.Close()
	env := node.Environment{Decisions: out, FormatDecision: appendDevLine}
	n, err := node.New(cfg, thisBuild().version, log, env)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	_, _ = io.WriteString(lines, devWelcome(cfg, n))
	node.LogNotices(log, cfg)
	return r.Serve(c.Context(), n, hups)
}

func (d *devFlags) checkHost() error {
	var a config.Address
	if a.UnmarshalText([]byte(net.JoinHostPort(d.Host, "0"))) != nil {
		return fmt.Errorf("--host %.70q is not a host; write one such as 0.0.0.0, without a port", d.Host)
	}
	if !a.Loopback() && !d.Insecure {
		return fmt.Errorf("--host %q lets other hosts read all data without authentication; listen on "+
			"loopback, or pass --insecure if the network is private", d.Host)
	}
	return nil
}

// devWelcome lists the node's origins, its addresses, and the ignored settings.
func devWelcome(cfg *config.Config, n *node.Node) string {
	var b strings.Builder
	row := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, "  %-16s%s\n", name, value)
		}
	}
	b.WriteString("Tenantry for development. It reads your data for each answer.\n\n")
	if conn, err := cfg.Origin.Database().Parse(); err == nil {
		conn.Database = cmp.Or(conn.Database, conn.User) // as the server does
		row("database", postgres.Address(conn)+", as "+conn.User)
	}
	row("service", string(cfg.Origin.URL))
	row("node", "http://"+n.RPC())
	row("console", "http://"+n.Admin()+"/")
	row("Redis protocol", n.RESP())
	row("rules in force", printable(n.Rules()))
	row("ignored", strings.Join(cfg.Ignored, ", "))
	b.WriteString("\nAsk for a decision:\n\n")
	fmt.Fprintf(&b, "  %s authorize TENANT OPERATION --user USER --server http://%s\n\n",
		commandName(os.Args[0]), n.RPC())
	return b.String()
}
