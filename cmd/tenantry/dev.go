package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/logs"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/devproxy"
)

// devFlags are the flags of the command dev.
type devFlags struct {
	config.Dev

	env  environment
	file string
	// proxy is the address of --database-proxy.
	proxy string
}

func devCommand(env environment) *cobra.Command {
	d := &devFlags{env: env}
	c := &cobra.Command{
		Use:   "dev [--config] FILE",
		Short: "Run a node for development and tests, without Redis or a migration",
		Long: `Run a node that reads your database or service for each answer, so a test
always sees its own commits. It needs no Redis, no tables in the file, and no
migration, and it writes nothing to the database.

It takes your production file, and ignores the settings for the cluster, Redis,
TLS, and callers' tokens. It prints each decision, and reloads the file when you
save it. You can drop and recreate the database while it runs.

Django, Rails, and Laravel roll each test back. Let such tests connect through
--database-proxy, and the node reads inside their open transaction.`,
		Example: `  tenantry dev --config tenantry.yaml

  # Read the database of your tests, which need not exist yet
  tenantry dev tenantry.yaml --database postgres://app@localhost/test_app

  # Also see what they have not committed; they now use port 5440 for PostgreSQL
  tenantry dev tenantry.yaml --database postgres://app@localhost/test_app \
    --database-proxy 127.0.0.1:5440`,
		Args: requiredFile("config"),
		RunE: func(c *cobra.Command, _ []string) error { return d.run(c) },
	}
	c.Flags().StringVar(&d.file, "config", "", "configuration `FILE`")
	registerDatabase(c, &d.Database)
	c.Flags().StringVar(&d.proxy, "database-proxy", "",
		"loopback `ADDRESS` through which tests reach PostgreSQL, such as 127.0.0.1:5440")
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
	env := node.Environment{Release: release, Decisions: out, FormatDecision: appendDevLine}
	var proxyAddress string
	if c.Flags().Changed("database-proxy") {
		proxy, stop, err := d.startProxy(c.Context(), cfg, log)
		if err != nil {
			return &exitError{exitUsage, fmt.Errorf("--database-proxy: %w", err)}
		}
		defer stop()
		env.Detour = proxy.Read
		proxyAddress = proxy.Addr()
	}
	n, err := node.New(cfg, thisBuild().version, log, env)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	_, _ = io.WriteString(lines, devWelcome(cfg, n, proxyAddress))
	node.LogNotices(log, cfg)
	return r.Serve(c.Context(), n, hups)
}

// startProxy relays the connections of the tests until stop is called.
func (d *devFlags) startProxy(ctx context.Context, cfg *config.Config,
	log *slog.Logger) (_ *devproxy.Proxy, stop func(), _ error) {
	var address config.Address
	err := address.UnmarshalText([]byte(d.proxy))
	if err != nil || !address.Loopback() {
		// The server may trust each client on its own machine.
		return nil, nil, fmt.Errorf("%.70q is not an address on loopback; write one such as "+
			"127.0.0.1:5440", d.proxy)
	}
	if !cfg.Origin.Postgres.Enabled() {
		return nil, nil, errors.New("the node has no database; set origin.postgres.url, or pass " +
			"--database")
	}
	proxy, err := devproxy.Listen(ctx, string(address), cfg.Origin.Database())
	if err != nil {
		return nil, nil, err
	}
	proxy.OnOtherDatabase = func(written, read string) {
		note := fmt.Sprintf("the tests use %s, and the node reads %s; correct --database, or start "+
			"one node for each parallel worker", printableCell(written), printableCell(read))
		log.Warn("tests write to a database that this node does not read", "note", note)
	}

	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { proxy.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	return proxy, stop, nil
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
func devWelcome(cfg *config.Config, n *node.Node, proxy string) string {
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
	row("database proxy", proxy)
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
