package main

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/demo"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

func sampleWrapperCommand(env environment) *cobra.Command {
	var listen, redis, file string
	var cfg samplewrapper.Config
	c := &cobra.Command{
		Use:   "sample-wrapper [FILE]",
		Short: "Run a sample origin",
		Long: `Run an origin with sample data for every path of the crm kinds. Its tenants are
123 and tenant-0001, tenant-0002, and so on.

With --kinds saas, or a --config with that preset, it has accounts and plans.
With --kinds shop, it is the origin of deploy/kinds/feature-flags.yaml, with the
tenant acme and the namespace shop.

A PUT on an item changes it and publishes the event. So does a POST that spends
credits, as the presets crm-events and crm-live expect. GET / lists the paths,
and GET /stats counts the requests.`,
		Example: "  tenantry sample-wrapper --listen 127.0.0.1:9000 --redis 127.0.0.1:6379",
		Args:    argsAndFile(0, "config"),
	}
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:9000", "`ADDRESS` to serve on")
	c.Flags().StringVar(&redis, "redis", "127.0.0.1:6379", "`ADDRESS` or URL of Redis, for the events")
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of a node, for its redis section")
	c.MarkFlagsMutuallyExclusive("config", "redis")
	c.Flags().StringVar(&cfg.Kinds, "kinds", "crm", "`KINDS` of data: crm, saas, or shop")
	c.Flags().StringVar(&cfg.Namespace, "namespace", "crm", "first part of each channel name")
	c.Flags().IntVar(&cfg.Tenants, "tenants", 20, "number of tenants besides 123")
	c.Flags().IntVar(&cfg.Items, "items", 0, "minimum number of items of each kind and tenant")
	c.Flags().IntVar(&cfg.Users, "users", 20, "minimum number of users of each tenant")
	c.Flags().DurationVar(&cfg.Latency, "latency", 50*time.Millisecond, "time to add to each read")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := checkSampleFlags(cfg); err != nil {
			return err
		}
		bus, err := sampleBus(c, env, file, redis, &cfg)
		if err != nil {
			return err
		}
		if c.Flags().Changed("namespace") {
			bus.Namespace = cfg.Namespace
		}
		cfg.Namespace = bus.Namespace
		l, err := net.Listen("tcp", listen)
		if err != nil {
			return &exitError{exitUsage, fmt.Errorf("--listen: %w", err)}
		}
		log, lines := startLog(&config.Telemetry{}, &slog.LevelVar{}, c.ErrOrStderr())
		defer lines.Close()
		cfg.Logger = log
		cfg.Logger.Info("serving the sample origin", "url", "http://"+l.Addr().String(),
			"redis", bus.Addresses[0])
		return demo.ServeOrigin(c.Context(), l, cfg, bus)
	}
	return c
}

// sampleBus returns the bus of a configuration file, or else the given one. The preset of the file
// selects the domain, unless a flag does.
func sampleBus(c *cobra.Command, env environment, file, address string,
	sample *samplewrapper.Config) (subscriber.Config, error) {
	errs := c.ErrOrStderr()
	if file == "" {
		cfg := config.Default()
		cfg.Redis.Namespace = samplewrapper.Namespace(sample.Kinds)
		return busConfig(cfg, address, errs)
	}
	cfg, err := loadConfig(env, file)
	if err != nil {
		return subscriber.Config{}, err
	}
	if cfg.Kinds.Preset == kinds.SaaS && !c.Flags().Changed("kinds") {
		sample.Kinds = kinds.SaaS
	}
	return busConfig(cfg, "", errs)
}

func checkSampleFlags(cfg samplewrapper.Config) error {
	switch {
	case !slices.Contains(samplewrapper.Domains(), cfg.Kinds):
		return fmt.Errorf("--kinds %q: must be %s", cfg.Kinds,
			strings.Join(samplewrapper.Domains(), " or "))
	case cfg.Tenants < 0:
		return fmt.Errorf("--tenants %d: must be 0 or more", cfg.Tenants)
	case cfg.Items < 0:
		return fmt.Errorf("--items %d: must be 0 or more", cfg.Items)
	case cfg.Users < 0:
		return fmt.Errorf("--users %d: must be 0 or more", cfg.Users)
	case cfg.Latency < 0:
		return fmt.Errorf("--latency %v: must be 0s or more", cfg.Latency)
	}
	return nil
}
