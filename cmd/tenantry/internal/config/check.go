package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cluster"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// check reports invalid combinations of keys and unreadable files. The decoder has checked each key
// by itself.
func (c *Config) check(r *strictyaml.Report) {
	k := checker{r}
	k.names(c)
	k.addresses(c)
	k.redis(&c.Redis)
	k.encryption(c)
	k.coherence(c)
	k.origin(&c.Origin)
	k.limits(&c.Limits)
	set := k.kinds(&c.Kinds)
	if c.IsReplica() {
		k.replica(c, set)
	}
	if set != nil {
		c.derivePlan(r, set)
		k.decisions(&c.Decisions, set)
		k.costs(c, set)
		k.sources(c, set)
		k.items(c, set)
	}
	k.tenants(&c.Tenants)
	k.corsOrigins(c.CORS.Origins)
	k.auth(&c.Auth)
	k.gateway(&c.Gateway, &c.Auth, &c.Telemetry)
	if p := c.Telemetry.OTLPProtocol; p != "" && p != OTLPOverGRPC && p != OTLPOverHTTP {
		k.add("telemetry.otlp_protocol", "%.70q is not one of %s, %s", p, OTLPOverGRPC, OTLPOverHTTP)
	}
}

// checker adds problems to a report, unless the key has one already.
type checker struct{ r *strictyaml.Report }

func (k checker) add(key, format string, args ...any) {
	if !k.r.HasProblem(key) {
		k.r.Add(key, format, args...)
	}
}

// valid adds the error of another package's check.
func (k checker) valid(key string, err error) {
	if err != nil {
		k.add(key, "%v", err)
	}
}

const (
	invalidName  = "%.70q is not a valid name; write 1 to 64 letters, digits, '.', '_', and '-'"
	moreThanNode = "%s is more than limits.node_bytes (%s); reduce it"
)

// conflict reports two keys that contradict each other, at the place of the first one that is set.
func (k checker) conflict(key, other, format string, args ...any) {
	if !k.r.HasProblem(key) && !k.r.HasProblem(other) {
		at := key
		if !k.r.Given(key) && k.r.Given(other) {
			at = other
		}
		k.r.AddAt(at, key, format, args...)
	}
}

// isDefault compares two values. An empty list or mapping equals nil.
func isDefault(v reflect.Value, standard any) bool {
	if o, ok := standard.(kinds.Overrides); ok { // their lines do not count
		other, _ := reflect.TypeAssert[kinds.Overrides](v)
		return o.Equal(other)
	}
	if k := v.Kind(); (k == reflect.Slice || k == reflect.Map) && v.Len() == 0 {
		return reflect.ValueOf(standard).Len() == 0
	}
	return reflect.DeepEqual(v.Interface(), standard)
}

// names checks texts with the rules of the packages that use them.
func (k checker) names(c *Config) {
	name, err := c.Node.UniqueName()
	for key, err := range map[string]error{
		"node.name": cmp.Or(err, cluster.CheckName(name)), "node.zone": cluster.CheckZone(c.Node.Zone),
		"cluster.label": cluster.CheckLabel(c.Cluster.Label),
	} {
		if err != nil {
			k.add(key, "%v; choose another", err)
		}
	}
	if s := c.Cluster.PeerSecret.Reveal(); s != strings.TrimSpace(s) {
		k.add("cluster.peer_secret", "begins or ends with white space; remove it")
	}
}

// UniqueName returns the name of the node in the cluster, by default the name of the host.
func (n *Node) UniqueName() (string, error) {
	if n.Name != "" {
		return n.Name, nil
	}
	name, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("is empty, and the host has no name: %w", err)
	}
	return name, nil
}

func (k checker) addresses(c *Config) {
	type listen struct {
		key     string
		address Address
	}
	listens := []listen{
		{"listen.rpc", c.Listen.RPC}, {"listen.admin", c.Listen.Admin},
		{"listen.gossip", c.Listen.Gossip}, {"listen.resp", c.Listen.RESP},
	}
	if c.IsReplica() {
		listens = slices.DeleteFunc(listens, func(l listen) bool { return isForClusters(l.key) })
	}
	for i, l := range listens {
		if l.address == "" && l.key != "listen.resp" {
			k.add(l.key, "is empty; write an address such as 127.0.0.1:7070")
		}
		for _, other := range listens[:i] {
			if l.address != "" && other.address != "" && l.address.overlaps(other.address) {
				k.add(l.key, "has the same port as %s; choose another", other.key)
			}
		}
	}
	k.advertised("advertise.rpc", c.Advertise.RPC)
	k.advertised("advertise.gossip", c.Advertise.Gossip)
	for i, a := range c.Cluster.Join {
		k.reachable(strictyaml.Index("cluster.join", i), a)
	}
}

func (k checker) advertised(key string, a Address) {
	if a != "" {
		k.reachable(key, a)
		k.valid(key, cluster.CheckAddress(string(a)))
	}
}

// reachable rejects addresses that a node can listen on but not connect to.
func (k checker) reachable(key string, a Address) {
	ip, err := netip.ParseAddr(a.Host())
	if a.Host() == "" || err == nil && ip.IsUnspecified() || strings.HasSuffix(string(a), ":0") {
		k.add(key, "%q is not reachable; write a host and a port such as 10.0.0.5:7070", string(a))
	}
}

func (k checker) heartbeat(c *Config) {
	if low := 2 * c.Redis.Heartbeat; c.Coherence.ProofTTL < low {
		k.conflict("coherence.proof_ttl", "redis.heartbeat",
			"%v is less than twice redis.heartbeat (%v); the minimum is %v", c.Coherence.ProofTTL,
			c.Redis.Heartbeat, low)
	}
	bus := subscriber.Config{Heartbeat: c.Redis.Heartbeat, ProofTTL: c.Coherence.ProofTTL}
	if err := bus.Validate(); err != nil {
		k.conflict("coherence.proof_ttl", "redis.heartbeat", "%v", err)
	}
}

func (k checker) coherence(c *Config) {
	if !c.IsReplica() {
		k.heartbeat(c)
	}
	if low := c.Coherence.ProofTTL + time.Second; c.Coherence.Bound < low {
		k.conflict("coherence.bound", "coherence.proof_ttl",
			"%v is less than coherence.proof_ttl + 1s; the minimum is %v", c.Coherence.Bound, low)
	}
}

func (k checker) origin(o *Origin) {
	if o.URL == "" && !o.Postgres.Enabled() {
		k.add("origin.url", "is empty; write a URL such as http://127.0.0.1:9000")
	}
	if k.r.Given("origin.soft_timeout") && o.SoftTimeout > o.Timeout {
		k.add("origin.soft_timeout", "%v is more than origin.timeout (%v); reduce it, or disable it "+
			"with 0s", o.SoftTimeout, o.Timeout)
	}
	k.secret("origin.token", o.Token, o.TokenFile, origin.CheckToken)
	o.Headers.Check(k.r, "origin.headers")
	o.Absent.Check(k.r, "origin.absent")
	k.postgres(&o.Postgres)
	for name := range o.Headers {
		if strings.EqualFold(name, "Authorization") && (o.Token != "" || o.TokenFile != "") {
			k.add("origin.headers."+name, "is also the header of origin.token; remove one of them")
		}
	}
}

func (k checker) limits(l *Limits) {
	budget := l.Budget()
	if l.Memory > 0 && l.Memory < minMemory {
		k.add("limits.memory", "%s is too small for a node; write at least 64MiB", text(l.Memory))
	}
	if l.Memory > 0 && l.NodeBytes > l.Memory {
		k.conflict("limits.node_bytes", "limits.memory", "%s is more than limits.memory (%s); reduce it",
			text(l.NodeBytes), text(l.Memory))
	}
	if l.NodeBytes > 0 && l.NodeBytes < 1<<20 {
		k.add("limits.node_bytes", "%s is less than 1MiB; increase it", text(l.NodeBytes))
	}
	if l.TenantBytes > budget && (l.NodeBytes > 0 || k.r.Given("limits.tenant_bytes")) {
		k.conflict("limits.tenant_bytes", "limits.node_bytes", moreThanNode, text(l.TenantBytes),
			text(budget))
	}
	for tenant, o := range l.Overrides {
		key := "limits.overrides." + tenant
		if !isName(strings.TrimSuffix(tenant, "*")) {
			k.add(key, invalidName+"; end a prefix with *", tenant)
		}
		if o.TenantBytes != nil && *o.TenantBytes > budget {
			k.add(key+".tenant_bytes", moreThanNode, text(*o.TenantBytes), text(budget))
		}
	}
}

func text(s Size) []byte {
	b, _ := s.MarshalText()
	return b
}

// kinds returns nil if the kinds are not valid.
func (k checker) kinds(c *Kinds) *kinds.Set {
	if len(c.ActiveStatuses) == 0 {
		k.add("kinds.active_statuses", "is empty, so nobody could run an operation; write [active]")
	}
	for i, status := range c.ActiveStatuses {
		if strings.TrimSpace(status) != status || status == "" {
			k.add(strictyaml.Index("kinds.active_statuses", i),
				"%.70q is empty or has spaces around it; write a status such as active", status)
		}
	}
	if !k.envelope(c.Envelope) {
		valid := *c // so that the kinds are checked too
		valid.Envelope = kinds.DefaultEnvelope()
		c = &valid
	}
	if c.File != "" && !k.readable("kinds.file", c.File) {
		return nil
	}
	if c.isPostgres() && k.r.HasProblemBelow("kinds.overrides") { // a kind would seem undescribed
		return nil
	}
	set, err := c.Set()
	switch {
	case err == nil:
		return set
	case c.File != "":
		k.addAll("kinds.file", err)
	case slices.Contains(kinds.Presets(), c.Preset):
		k.addAll("kinds.overrides", err)
	default:
		k.add("kinds.preset", "%v; correct it, or set kinds.file", err)
	}
	return nil
}

// envelope reports wrong expressions. It returns false if there are any.
func (k checker) envelope(e kinds.Envelope) bool {
	_, err := e.Compile()
	wrong, _ := errors.AsType[kinds.EnvelopeError](err)
	for _, key := range slices.Sorted(maps.Keys(wrong)) {
		k.add("kinds.envelope."+key, "%s", wrong[key])
	}
	return err == nil
}

// addAll adds the problems of another file, which the key names.
func (k checker) addAll(key string, err error) {
	if problems, ok := errors.AsType[*strictyaml.ProblemsError](err); ok {
		for _, p := range problems.All {
			k.r.Variable(p.Place, p.Key, "%s", p.Text)
		}
		return
	}
	if err != nil {
		k.add(key, "%v", err)
	}
}

// Set reads the kinds from the file, or from the preset without a file, and applies the overrides.
func (c *Kinds) Set() (*kinds.Set, error) {
	o := kinds.Options{
		Aliases: c.Aliases, Envelope: c.Envelope, TenantCase: c.TenantCase,
		TenantInHeader: c.TenantInHeader, IsDraft: c.IsDraft, OmitsHeaderFiles: c.OmitsHeaderFiles,
	}
	if c.File == "" {
		return kinds.Preset(c.Preset, o, c.Overrides)
	}
	data, err := Read(c.File)
	if err != nil {
		return nil, err
	}
	return kinds.Parse(string(c.File), data, o, c.Overrides)
}

func (k checker) tenants(c *Tenants) {
	if c.Exists != "" {
		k.valid("tenants.exists", origin.CheckPath(c.Exists, false))
	}
	for i, t := range c.Preload {
		key := strictyaml.Index("tenants.preload", i)
		if !isName(t) {
			k.add(key, invalidName, t)
		} else if slices.Contains(c.Preload[:i], t) {
			k.add(key, "%s is a duplicate; remove it", t)
		}
	}
}

func (k checker) corsOrigins(origins []string) {
	for i, o := range origins {
		var u URL
		if o == "*" {
			continue
		}
		if err := u.UnmarshalText([]byte(o)); err != nil || o == "" || strings.Count(o, "/") != 2 {
			k.add(strictyaml.Index("cors.origins", i),
				"%.70q is not an origin; write https://host without a path", o)
		}
	}
}

// secret rejects a secret that is set in both forms, and one that the check refuses. The check may
// be nil.
func (k checker) secret(key string, s Secret, file File, check func(string) error) {
	if file != "" {
		if s != "" {
			k.add(key+"_file", "%s is set too; remove one of them", key)
		}
		key += "_file"
		if !k.readable(key, file) || !isRegular(file) {
			return
		}
	}
	text, err := secret(s, file)
	if err == nil && check != nil {
		err = check(text)
	}
	k.valid(key, err)
}

// isRegular reports whether a file can be read more than once, unlike a pipe.
func isRegular(file File) bool {
	stat, err := os.Stat(string(file))
	return err == nil && stat.Mode().IsRegular()
}

// readable reports a file that cannot be read. It returns false for such a file and for an empty
// name.
func (k checker) readable(key string, file File) bool {
	if file == "" {
		return false
	}
	f, err := os.Open(string(file))
	if err == nil {
		defer f.Close()
		stat, statErr := f.Stat()
		if err = statErr; err == nil && stat.IsDir() {
			err = fmt.Errorf("%s is a directory", file)
		}
	}
	if err != nil {
		k.add(key, "is not readable: %v; name a file that this user may read", err)
	}
	return err == nil
}

// isInvisible matches white space and characters that nobody sees.
func isInvisible(c rune) bool { return c == ' ' || !unicode.IsPrint(c) }

// isName reports whether s is a valid tenant or namespace.
func isName(s string) bool {
	bad := strings.ContainsFunc(s, func(c rune) bool {
		return !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' ||
			c == '_' || c == '-')
	})
	return !bad && len(s) <= 64 && s != "" && s != "." && s != ".."
}
