package config

import (
	"errors"
	"net"
	"slices"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// Dev has the flags of "tenantry dev", which runs the file of production on a laptop or in CI.
type Dev struct {
	// Host replaces the hosts in listen.
	Host string
	// Database is [Options.Database].
	Database string
	// Insecure allows a Host beyond loopback, requests under any name, and all origins of browsers.
	Insecure bool
	// Running is [Options.Running].
	Running *Config
}

// Load is [Load] for a node without a cluster, a bus, or authentication.
func (d Dev) Load(file string, environ []string) (*Config, error) {
	data, err := Read(File(file))
	if err != nil {
		return nil, err
	}
	o := Options{
		Ignore: []string{
			"listen.gossip", "advertise", "cluster", "ring", "redis", "coherence", "auth", "tls",
			"telemetry.otlp_endpoint",
		},
		Database: d.Database,
		IsDraft:  true,
		Running:  d.Running,
	}
	environ = append(slices.Clip(environ), Variable("telemetry.decision_log")+"=all")
	c, err := o.Parse(file, data, environ)
	noKeys := problemOf(err, "gateway.jwt.jwks")
	if noKeys != "" { // a laptop may lack that file, and need no gateway
		o.Ignore = append(o.Ignore, "gateway")
		c, err = o.Parse(file, data, environ)
	}
	if err != nil { // it may lack the secrets of a service that no kind reads
		o.Ignore = append(o.Ignore, httpKeys()...)
		c, _ = o.Parse(file, data, environ)
		if c == nil || c.Origin.URL != "" {
			return nil, err
		}
	}
	if noKeys != "" {
		c.Slips = append(c.Slips, "the gateway is off: "+noKeys+", and start again")
	}
	c.IsDev = true
	c.LocalOnly = !d.Insecure
	c.Limits.fitInto(containerMemory())
	// Each decision reads all its inputs, and a test suite has no neighbors to protect.
	c.Limits.TenantOriginConcurrency = c.Origin.Concurrency

	for _, a := range []*Address{&c.Listen.RPC, &c.Listen.Admin, &c.Listen.RESP} {
		if _, port, err := net.SplitHostPort(string(*a)); err == nil {
			*a = Address(net.JoinHostPort(d.Host, port))
		}
	}

	// Without tokens, each page in the developer's browser could read the data.
	if slices.Contains(c.CORS.Origins, "*") && !d.Insecure {
		c.CORS.Origins = slices.DeleteFunc(c.CORS.Origins, func(o string) bool { return o == "*" })
		c.Ignored = append(c.Ignored, "* in cors.origins")
	}
	return c, nil
}

// problemOf returns what an error of [Load] says about a key, or "".
func problemOf(err error, key string) string {
	if problems, ok := errors.AsType[*strictyaml.ProblemsError](err); ok {
		for _, p := range problems.All {
			if p.Key == key {
				return p.String()
			}
		}
	}
	return ""
}
