package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/demo"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/logs"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

const maxDemoNodes = 50

// demoFlags are the flags of the command demo.
type demoFlags struct {
	demo.Config

	duration time.Duration
	traffic  bool
}

func demoCommand() *cobra.Command {
	d := &demoFlags{}
	c := &cobra.Command{
		Use:   "demo",
		Short: "Run a cluster with sample data in one process",
		Long: `Run a cluster, an embedded Redis, and a sample origin in one process, without
any setup.

The demo prints its addresses and requests to try. Ctrl-C ends it.`,
		Example: `  tenantry demo

  # Five nodes under load, with a report every five seconds
  tenantry demo --nodes 5 --tenants 100 --traffic`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return d.run(c) },
	}
	c.Flags().IntVar(&d.BasePort, "base-port", 7070, "rpc `PORT` of the first node; the next four "+
		"are for admin, Redis, the origin, and gossip; the one 309 higher is for the Redis protocol; "+
		"each further node adds ten")
	c.Flags().IntVar(&d.Nodes, "nodes", 3, "number of nodes")
	c.Flags().IntVar(&d.Tenants, "tenants", 20, "number of tenants besides 123")
	c.Flags().DurationVar(&d.Latency, "latency", 50*time.Millisecond, "latency of the origin")
	c.Flags().BoolVar(&d.traffic, "traffic", false,
		"read 200 times per second instead of 20, and report every five seconds")
	c.Flags().DurationVar(&d.duration, "for", 0, "end after this time (default: at Ctrl-C)")
	return c
}

func (d *demoFlags) run(c *cobra.Command) error {
	if err := d.checkFlags(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	if d.duration > 0 {
		time.AfterFunc(d.duration, cancel)
	}
	// The log has only warnings and errors, so that the output stays readable.
	log, lines := startLog(&config.Telemetry{LogLevel: "warn"}, &slog.LevelVar{}, c.ErrOrStderr())
	defer lines.Close()
	out := logs.New(c.OutOrStdout(), func(uint64) {})
	defer out.Close()
	d.Logger = log
	d.Version = thisBuild().version
	d.Release = release
	if d.traffic {
		d.Report = func(r *load.Result, changes int64) { writeTraffic(out, r, changes) }
	}
	cluster, err := demo.Listen(d.Config)
	if err != nil {
		return &exitError{exitUsage, fmt.Errorf("%w; choose other ports with --base-port", err)}
	}
	return cluster.Run(ctx, func() { d.welcome(out, cluster) })
}

func (d *demoFlags) checkFlags() error {
	if d.Nodes < 1 || d.Nodes > maxDemoNodes {
		return fmt.Errorf("--nodes %d: must be 1 to %d", d.Nodes, maxDemoNodes)
	}
	highest := 65535 - demo.RESPPort - (d.Nodes-1)*demo.PortStep
	if d.BasePort < 1 || d.BasePort > highest {
		return fmt.Errorf("--base-port %d: must be 1 to %d", d.BasePort, highest)
	}
	if d.Tenants < 0 {
		return fmt.Errorf("--tenants %d: must be 0 or more", d.Tenants)
	}
	return nil
}

func writeTraffic(out io.Writer, r *load.Result, changes int64) {
	fromMemory := r.Sources[tenantryv1.Freshness_MEMORY] + r.Sources[tenantryv1.Freshness_EVENT]
	fmt.Fprintf(out, "%s  %d reads, %.1f %% fresh, %.1f %% from memory, %d failed; %d changes\n",
		time.Now().Format(time.TimeOnly), r.Requests, r.Percent(r.States[tenantryv1.Freshness_FRESH]),
		r.Percent(fromMemory), r.Errors, changes)
}

func (d *demoFlags) welcome(w io.Writer, cluster *demo.Cluster) {
	nodes := cluster.Nodes()
	first := nodes[0]
	second := nodes[min(1, len(nodes)-1)]
	addresses := "localhost:" + portOf(first.RPC())
	if len(nodes) > 1 {
		last := nodes[len(nodes)-1]
		addresses += fmt.Sprintf(" to %s, in steps of %d", portOf(last.RPC()), demo.PortStep)
	}
	tenants := "123"
	if d.Tenants > 0 {
		tenants += ", tenant-0001 to " + samplewrapper.TenantName(d.Tenants)
	}
	_, _ = strings.NewReplacer(
		"{count}", pluralize(d.Nodes, "node"),
		"{nodes}", addresses,
		"{first}", portOf(first.RPC()),
		"{second}", portOf(second.RPC()),
		"{admin}", portOf(first.Admin()),
		"{resp}", portOf(first.RESP()),
		"{origin}", portOf(cluster.Origin()),
		"{redis}", portOf(cluster.Redis()),
		"{operation}", "crm.leads.create",
		"{tenants}", tenants,
		"{tenantry}", commandName(os.Args[0]),
	).WriteString(w, welcomeText)
}

// portOf returns the port of a listener's address.
func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// welcomeText has the requests of the README. It fits a terminal of 80 columns and 24 rows.
const welcomeText = `Tenantry demo: {count}, ready.

In another terminal, ask whether a user of tenant 123 may create a lead:
  curl -i -H 'X-Tenant-Id: 123' 'localhost:{first}/api/authorize/{operation}?userId=user-1'

Raise the price at the origin, which publishes an event. Then ask any node:
  curl -X PUT localhost:{origin}/api/tenants/123/credit-configs/{operation} -d '{"creditCost":150}'
  curl -H 'X-Tenant-Id: 123' 'localhost:{second}/api/authorize/{operation}?userId=user-1'

See which nodes own the tenant, and read with a Redis client:
  {tenantry} ring 123 --server http://localhost:{first}
  redis-cli -p {resp} get 123:role:sales-manager

console  http://localhost:{admin}/
health   http://localhost:{admin}/readyz and /metrics
nodes    {nodes}
origin   http://localhost:{origin}/, which publishes to Redis at localhost:{redis}
tenants  {tenants}

Ctrl-C ends the demo.
`
