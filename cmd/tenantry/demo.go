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
	d.Logger, d.Version = log, thisBuild().version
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
	first := cluster.Nodes()[0]
	redisHost, redisPort, _ := net.SplitHostPort(cluster.Redis())
	respHost, respPort, _ := net.SplitHostPort(first.RESP())
	var nodes strings.Builder
	for i, n := range cluster.Nodes() {
		fmt.Fprintf(&nodes, "  node demo-%-5d http://%s   admin http://%s (/readyz, /metrics)\n", i+1,
			n.RPC(), n.Admin())
	}
	_, _ = strings.NewReplacer(
		"{count}", pluralize(d.Nodes, "node"),
		"{console}", "http://"+first.Admin()+"/",
		"{nodes}\n", nodes.String(),
		"{node}", first.RPC(),
		"{wrapper}", cluster.Origin(),
		"{cost-url}", "http://"+cluster.Origin()+
			"/api/tenants/123/credit-configs/crm.leads.create",
		"{authorize-url}", "http://"+first.RPC()+"/tenantry.v1.EntitlementService/Authorize",
		"{question}", `{"tenant":"123","operation":"crm.leads.create","userId":"user-2"}`,
		"{redis}", cluster.Redis(),
		"{redis-host}", redisHost,
		"{redis-port}", redisPort,
		"{resp-host}", respHost,
		"{resp-port}", respPort,
		"{last-tenant}", samplewrapper.TenantName(max(d.Tenants, 1)),
		"{tenantry}", commandName(os.Args[0]),
		"{event}", demoEvent,
	).WriteString(w, welcomeText)
}

const welcomeText = `Tenantry demo: {count}, ready. Open the console in a browser:

  {console}

{nodes}
  sample origin   http://{wrapper}   (/, /stats)
  Redis           {redis}
  tenants         123, tenant-0001 to {last-tenant}

What does an operation cost, and can the user afford it?

  curl -i -H 'X-Tenant-Id: 123' 'http://{node}/api/credits/check/crm.leads.create?userId=user-1'
  curl -i -H 'X-Tenant-Id: 123' 'http://{node}/api/users/user-1'
  curl -i 'http://{node}/v1/tenants/123/entries/role/sales-manager'

Any Redis client can read, too:

  redis-cli -h {resp-host} -p {resp-port} get 123:role:sales-manager

Change the cost at the origin, which publishes an event. Then ask again:

  curl -X PUT '{cost-url}' -d '{"creditCost":3.5}'

Suspend a user, and ask for a decision:

  curl -X PUT 'http://{wrapper}/api/tenants/123/user-status/user-2' -d '{"status":"suspended"}'
  curl -X POST -H 'Content-Type: application/json' '{authorize-url}' -d '{question}'

Which node owns which tenant? You can ask any node about all tenants.

  {tenantry} members --server http://{node}
  {tenantry} ring 123 --server http://{node}

Publish an event yourself. It has no version, so its value is provisional until the origin
confirms or replaces it.

  redis-cli -h {redis-host} -p {redis-port} publish crm:123:credit-config-changed '{event}'
  echo '{event}' | {tenantry} publish 123 credit-configs --redis {redis}

Ctrl-C ends the demo.
`

// demoEvent is the example of the specification.
const demoEvent = `{"eventId":"change-123","eventType":"credit-config-changed","tenantId":"123",` +
	`"data":{"operationCode":"crm.leads.create","changedFields":["credit_cost"],` +
	`"newValue":3.0,"oldValue":2.5}}`
