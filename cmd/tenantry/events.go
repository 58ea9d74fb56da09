package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/eventcheck"
	"github.com/tenantry/tenantry/subscriber"
)

func eventsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "events",
		Short:   "Check the events of a live system",
		Example: "  tenantry events check --for 5m",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(eventsCheckCommand())
	return c
}

func eventsCheckCommand() *cobra.Command {
	var e eventsCheck
	var file, address string
	c := &cobra.Command{
		Use:   "check",
		Short: "Listen to published events and report how to improve them",
		Long: `Listen to all events of the namespace without publishing any. For each topic,
report which events nodes refuse, which values stay PROVISIONAL until the
origin confirms them, and which events cost a read of the origin. If the
publishers use other members than Tenantry, print the kinds.envelope that makes
their events work.

The Redis user needs +psubscribe and +ping, and exactly the pattern
{namespace}:*, because Redis compares patterns as text: ACL SETUSER … &crm:*
+psubscribe +ping

A sharded bus has no patterns. There the command needs --tenant, sees only the
topics of the kinds, and needs +ssubscribe, +cluster|nodes, and +ping.

The exit status is 1 if nodes would refuse an event, and 3 if Redis is
unreachable, a sentinel, or a replica without its master.`,
		Example: `  tenantry events check

  # Check one tenant for an hour, with the kinds of a node
  tenantry events check --config tenantry.yaml --for 1h --tenant 123 -o json`,
		Args: cobra.NoArgs,
	}
	registerBus(c, &file, &address,
		"configuration `FILE` of a node, for its redis and kinds sections")
	c.Flags().DurationVar(&e.duration, "for", 30*time.Second, "how long to listen")
	c.Flags().StringVar(&e.tenant, "tenant", "", "listen only to the events of this `TENANT`")
	registerOutput(c, &e.output)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := e.prepare(file, address); err != nil {
			return err
		}
		return e.run(c.Context(), c.OutOrStdout(), c.ErrOrStderr())
	}
	return c
}

// eventsCheck listens, counts, and prints the report.
type eventsCheck struct {
	duration time.Duration
	tenant   string
	output   string
	bus      subscriber.Config
	end      *time.Timer // stops listening

	mu    sync.Mutex
	stats *eventcheck.Stats
}

func (e *eventsCheck) prepare(file, address string) error {
	if err := checkOutput(e.output); err != nil {
		return err
	}
	if e.duration <= 0 {
		return fmt.Errorf("--for %v: must be positive", e.duration)
	}
	if e.tenant != "" && !subscriber.IsTenant(e.tenant) {
		return fmt.Errorf("--tenant %q: %w", e.tenant, subscriber.ErrChannel)
	}
	cfg, err := loadConfig(file)
	if err != nil {
		return err
	}
	set, err := cfg.Kinds.Set()
	if err != nil {
		return &exitError{exitUsage, err}
	}
	e.tenant = cfg.Tenants.Case.Fold(e.tenant)
	e.stats = eventcheck.New(set, cfg.Kinds.Envelope)
	if cfg.Redis.Sharded && e.tenant == "" {
		return errors.New("a sharded bus has no patterns; name one tenant with --tenant")
	}
	e.bus, err = busConfig(cfg, address)
	e.bus.Topics = set.Topics()
	return err
}

// connectTimeout bounds the first connection, for a server that accepts it and never answers.
const connectTimeout = 10 * time.Second

func (e *eventsCheck) run(parent context.Context, out, errs io.Writer) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	e.end = time.AfterFunc(connectTimeout+e.duration, cancel)
	defer e.end.Stop()
	var showing sync.WaitGroup
	stop := make(chan struct{})
	if isTerminal(errs) {
		showing.Go(func() { e.showProgress(newProgress(errs), stop) })
	}
	showing.Go(func() { e.lookAround(ctx) })
	err := e.listen(ctx)
	cancel()
	close(stop)
	showing.Wait()
	if err != nil {
		return &exitError{exitUnreachable, err}
	}
	report := e.stats.Report()
	if e.output == "json" {
		err = printJSON(out, report)
	} else {
		err = writeReport(out, report)
	}
	if err != nil {
		return err
	}
	return negativeUnless(report.Refused == 0)
}

// listen listens until ctx ends, and reconnects after an error. It fails only if the first
// connection fails. The duration begins with that connection.
func (e *eventsCheck) listen(ctx context.Context) error {
	connected, tenant := false, e.tenant
	for {
		err := subscriber.Listen(ctx, e.bus, tenant, func() {
			if !connected {
				connected = true
				e.end.Reset(e.duration)
			}
		}, e.onMessage)
		switch {
		case err == nil:
			return nil
		case !connected && (errors.Is(err, subscriber.ErrWrongServer) || e.bus.Sharded):
			return err
		case !connected && tenant != "" && redis.IsPermissionError(err):
			tenant = "" // the user may have the right to the whole namespace
			continue
		case !connected && redis.IsPermissionError(err):
			prefix := strings.TrimSuffix(e.bus.Channel("", ""), ":")
			return fmt.Errorf("%w; the Redis user needs +psubscribe on exactly the pattern %s*", err, prefix)
		case !connected:
			return fmt.Errorf("%w; is Redis at %s?", err, e.bus.Addresses[0])
		}
		e.onDisconnect(err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// lookAround collects the names of other channels if the namespace has no event in the first half
// of the time. It stops after 1,000 messages, because Redis may carry many. The user may lack the
// right to see them.
func (e *eventsCheck) lookAround(ctx context.Context) {
	const most = 1000
	select {
	case <-ctx.Done():
		return
	case <-time.After(e.duration / 2):
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seen := 0
	_ = subscriber.Listen(ctx, e.bus, subscriber.Everything, func() {}, func(m subscriber.Message) {
		e.mu.Lock()
		defer e.mu.Unlock()
		if seen++; seen == most || !e.stats.AddElsewhere(m.Channel) {
			cancel()
		}
	})
}

func (e *eventsCheck) onMessage(m subscriber.Message) {
	if e.tenant != "" && m.Tenant != e.tenant {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stats.Add(m, time.Now())
}

func (e *eventsCheck) onDisconnect(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stats.AddInterruption(err)
}

// showProgress updates the status line every second until stop.
func (e *eventsCheck) showProgress(p *progress, stop <-chan struct{}) {
	defer p.clear()
	began, tick := time.Now(), time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-stop:
			return
		}
		e.mu.Lock()
		events, topics := e.stats.Counts()
		e.mu.Unlock()
		p.update(fmt.Sprintf("listening, %v of %v: %d events, %d topics",
			time.Since(began).Round(time.Second), e.duration, events, topics))
	}
}
