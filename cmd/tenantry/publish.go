package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/publish"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/subscriber"
)

// maxData bounds the input of one command, in bytes.
const maxData = 64 << 20

// publishOptions are the flags of the publish command.
type publishOptions struct {
	data    string
	lines   bool
	timeout time.Duration
	// Members to add to each event. Only flags on the command line add one.
	version, sequence uint64
	id, source        string
}

func publishCommand(env environment) *cobra.Command {
	var p publishOptions
	var file, address string
	c := &cobra.Command{
		Use:   "publish TENANT TOPIC [[--data] FILE]",
		Short: "Publish a change event",
		Long: `Publish a JSON object on the channel {namespace}:TENANT:TOPIC, and print how
many subscribers received it. A node subscribes only to its active tenants.

Events that nodes would reject are not published. Without --config the kinds are
unknown, so a missing key is only a warning. The command retries until Redis
acknowledges the event or --timeout expires. Redis must be a master, because a
Redis replica does not pass events on. Otherwise the exit status is 3.

For Sentinel and Redis Cluster, pass --config. A Redis Cluster counts only the
subscribers of one server.`,
		Example: `  echo '{"data":{"operationCode":"crm.leads.create","newValue":3.0}}' |
    tenantry publish 123 credit-configs --version 7`,
		Args: argsAndFile(2, "data"),
	}
	flags := c.Flags()
	flags.StringVar(&p.data, "data", "-", "`FILE` with the event; - reads standard input")
	flags.BoolVar(&p.lines, "lines", false, "publish each line of the data as an event")
	registerBus(c, &file, &address,
		"configuration `FILE` of a node, for its redis and kinds sections")
	flags.DurationVar(&p.timeout, "timeout", 5*time.Second, "maximum time to publish one event")
	flags.Uint64Var(&p.version, "version", 0, "add the version of the item")
	flags.StringVar(&p.id, "event-id", "", "add an event `ID`")
	flags.StringVar(&p.source, "source", "", "add the `NAME` of the sequence's source")
	flags.Uint64Var(&p.sequence, "sequence", 0,
		"add a sequence number; with --lines, each further event gets the next one")
	c.MarkFlagsRequiredTogether("source", "sequence")
	c.MarkFlagsMutuallyExclusive("lines", "event-id")
	c.RunE = func(c *cobra.Command, args []string) error {
		cfg, err := loadConfig(env, file)
		if err != nil {
			return err
		}
		bus, err := busConfig(cfg, address, c.ErrOrStderr())
		if err != nil {
			return err
		}
		events, err := p.events(c.InOrStdin(), flags.Changed, cfg.Kinds.Envelope)
		if err != nil {
			return &exitError{exitUsage, err}
		}
		tenant, topic := cfg.Tenants.Case.Fold(args[0]), args[1]
		assumed := file == "" && !slices.ContainsFunc(env.variables, setsKinds)
		warning, err := publish.Check(&cfg.Kinds, assumed, tenant, topic, events)
		if err != nil {
			return &exitError{exitUsage, err}
		}
		if warning != "" {
			fmt.Fprintln(c.ErrOrStderr(), "tenantry: warning: "+warning)
		}
		return p.publish(c.Context(), c.OutOrStdout(), bus, tenant, topic, events)
	}
	return c
}

// setsKinds reports whether an entry of the environment describes the kinds of the nodes.
func setsKinds(entry string) bool {
	name, value, _ := strings.Cut(entry, "=")
	return strings.HasPrefix(name, config.Variable("kinds.")) && value != ""
}

// registerBus adds the flags that busConfig needs.
func registerBus(c *cobra.Command, file, address *string, usage string) {
	c.Flags().StringVar(file, "config", "", usage)
	c.Flags().StringVar(address, "redis", "", "`ADDRESS` or URL of Redis; overrides the configuration")
}

// events reads the events and adds the members.
func (p *publishOptions) events(in io.Reader, changed func(flag string) bool,
	names kinds.Envelope) ([]publish.Event, error) {
	members := &publish.Members{
		ID: given(changed("event-id"), &p.id), Version: given(changed("version"), &p.version),
		Source: given(changed("source"), &p.source), Sequence: given(changed("sequence"), &p.sequence),
	}
	if err := members.Check(names); err != nil {
		return nil, err
	}
	data, err := readData(in, "--data", p.data)
	if err != nil {
		return nil, err
	}
	return publish.Split(inputName(p.data), data, p.lines, members), nil
}

// given returns the value of a flag that is on the command line, and nil otherwise.
func given[T any](changed bool, value *T) *T {
	if !changed {
		return nil
	}
	return value
}

func (p *publishOptions) publish(ctx context.Context, out io.Writer, bus subscriber.Config, tenant,
	topic string, events []publish.Event) error {
	publisher, err := subscriber.NewPublisher(bus)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	defer publisher.Close()
	for _, event := range events {
		receivers, err := p.publishOne(ctx, publisher, tenant, topic, event.Payload)
		switch {
		case errors.Is(err, subscriber.ErrChannel):
			return &exitError{exitUsage, err}
		case redis.IsPermissionError(err):
			return &exitError{exitUnreachable,
				fmt.Errorf("%w; the Redis user needs +publish on the channel (sharded: +spublish)", err)}
		case errors.Is(err, subscriber.ErrWrongServer):
			return &exitError{exitUnreachable, err}
		case err != nil:
			return &exitError{exitUnreachable, fmt.Errorf("%w; is Redis at %s?", err, bus.Addresses[0])}
		}
		fmt.Fprintf(out, "published on %s to %d subscribers\n", bus.Channel(tenant, topic), receivers)
	}
	return nil
}

func (p *publishOptions) publishOne(ctx context.Context, publisher *subscriber.Publisher, tenant,
	topic string, event []byte) (receivers int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	return publisher.Publish(ctx, tenant, topic, event)
}

// busConfig returns the bus of a configuration. A non-empty address replaces its addresses.
func busConfig(cfg *config.Config, address string, errs io.Writer) (subscriber.Config, error) {
	if cfg.IsReplica() {
		return subscriber.Config{}, &exitError{exitUsage, errors.New("with redis.mode none, the " +
			`nodes have no bus for events; change the rows instead, and see "tenantry watch"`)}
	}
	setting := "redis.addresses"
	if address != "" {
		var a config.RedisAddress
		if err := a.UnmarshalText([]byte(address)); err != nil {
			return subscriber.Config{}, &exitError{exitUsage, fmt.Errorf("--redis: %w", err)}
		}
		setting, cfg.Redis.Addresses = "--redis", []config.RedisAddress{a}
	} else if text := cfg.Redis.URLWarning(); text != "" {
		fmt.Fprintln(errs, "tenantry: warning: "+text)
	}
	if text := config.DatabaseWarning(setting, cfg.Redis.Addresses...); text != "" {
		fmt.Fprintln(errs, "tenantry: warning: "+text)
	}
	bus, err := node.Bus(cfg)
	if err != nil {
		return bus, &exitError{exitUsage, err}
	}
	return bus, nil
}

// readData reads the file of a flag, or standard input for "-".
func readData(in io.Reader, flag, file string) ([]byte, error) {
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", flag, err)
		}
		defer f.Close()
		in = f
	}
	data, err := io.ReadAll(io.LimitReader(in, maxData+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", flag, err)
	case len(data) > maxData:
		return nil, errors.New("more than 64 MiB of events: split them")
	}
	return usertext.UTF8(data), nil
}

// inputName names a file of readData in messages.
func inputName(file string) string {
	if file == "-" {
		return "standard input"
	}
	return file
}
