package config

import (
	"crypto/tls"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// ReloadableKeys returns the keys that a running node can change, and the beginnings of such keys.
// If a key names a file, the node also takes up its new contents.
func ReloadableKeys() []string {
	return []string{
		"auth.",
		"cluster.secret_keys",
		"cluster.tls.",
		"coherence.grace", "coherence.resync_per_second",
		"decisions.",
		"gateway.",
		"kinds.",
		"limits.",
		"origin.tls.ca", "origin.tls.cert", "origin.tls.key",
		"redis.tls.ca", "redis.tls.cert", "redis.tls.key",
		"telemetry.log_level", "telemetry.decision_log",
		"tls.",
	}
}

func isReloadable(key string) bool {
	return slices.ContainsFunc(ReloadableKeys(), func(start string) bool {
		return strings.HasPrefix(key, start)
	})
}

// switchesEncryption reports whether next turns the encryption of a key's section on or off. That
// needs a restart.
func switchesEncryption(running, next *Config, key string) bool {
	switch {
	case key == "cluster.secret_keys":
		return (len(running.Cluster.SecretKeys) == 0) != (len(next.Cluster.SecretKeys) == 0)
	case strings.HasPrefix(key, "tls."):
		return (running.TLS.Cert == "") != (next.TLS.Cert == "")
	case strings.HasPrefix(key, "cluster.tls."):
		return (running.Cluster.TLS.Cert == "") != (next.Cluster.TLS.Cert == "")
	case strings.HasPrefix(key, "redis.tls."):
		return running.Redis.TLS.Enabled != next.Redis.TLS.Enabled
	}
	return false
}

// Reload returns the running configuration with the reloadable keys of next. Taken lists the keys
// that changed, and restart those whose new values need a restart. Neither argument changes.
func Reload(running, next *Config) (merged *Config, taken, restart []string) {
	c := *running
	c.Slips = next.Slips
	values := map[string]reflect.Value{}
	for key := range strictyaml.Keys(next) {
		values[key.Path] = key.Value
	}
	for key := range strictyaml.Keys(&c) {
		value := values[key.Path]
		switch {
		case isDefault(value, key.Value.Interface()):
		case isReloadable(key.Path) && !switchesEncryption(running, next, key.Path):
			key.Value.Set(value)
			taken = append(taken, key.Path)
		default:
			restart = append(restart, key.Path)
		}
	}
	return &c, taken, restart
}

// A file that has lost its end is often valid. So a reload removes authentication, or an input of
// decisions, only if the file says so.

// IsBlank reports whether a file is YAML without a value, such as a line break or some comments.
func IsBlank(file string) bool {
	data, err := Read(File(file))
	if err != nil {
		return false
	}
	d := strictyaml.Parse(file, data)
	return d.Err() == nil && (d.Root == nil || d.Root.Tag == "!!null")
}

// lostKeys reports the restrictions of a running node that would end by a default.
func (k checker) lostKeys(running, next *Config) {
	const lost = "is missing, so %s; restore it, or write %s"
	if running.Auth.Mode != "none" && !k.r.Given("auth.mode") {
		k.add("auth.mode", lost, "authentication would turn off", "auth: {mode: none}")
	}

	const required = tls.RequireAndVerifyClientCert
	endsCertificates := running.clientAuth() == required && next.clientAuth() != required
	beginsTokens := running.Auth.Mode == "none" && next.Auth.Mode != "none"
	needsRestart := next.TLS.Cert == ""
	if endsCertificates && next.TLS.ClientAuth == "" && !beginsTokens && !needsRestart {
		k.add("tls", "would let clients in without a certificate; restore it, or write "+
			"client_auth: none beside client_ca")
	}

	endsPlan := running.Decisions.Plan && !next.Decisions.Plan
	if endsPlan && !k.r.Given("decisions.plan") && !next.Kinds.Overrides.Disables(kindPlan) {
		key := "decisions.plan"
		if next.Kinds.isPostgres() {
			key = "kinds.overrides.plan"
		}
		k.add(key, lost, "tenants would need no plan",
			"plan: {enabled: false} under kinds.overrides, or decisions: {plan: false}")
	}
}

// CheckLostInputs fails if next, the kinds of this configuration, lacks an input of decisions that
// a running node has. The plan is an input by its key, which [Options.Running] protects.
func (c *Config) CheckLostInputs(running, next *kinds.Set) error {
	var lost []string
	for _, name := range kinds.Inputs() {
		isGone := running.Kind(name) != nil && next.Kind(name) == nil
		if isGone && name != kindPlan && !c.Kinds.Overrides.Disables(name) {
			lost = append(lost, name)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("decisions would lose %s; restore each kind, or remove it under "+
		"kinds.overrides, as with %s: {enabled: false}", strings.Join(lost, ", "), lost[0])
}
