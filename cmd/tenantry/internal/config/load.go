package config

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// prefix begins the name of every variable of this package.
const prefix = "TENANTRY_"

// kubernetes matches the variables that Kubernetes sets in every pod for Services whose names begin
// with tenantry.
var kubernetes = regexp.MustCompile(`^TENANTRY(_[A-Z0-9_]+)?_` +
	`(SERVICE_(HOST|PORT(_[A-Z0-9_]+)?)|PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

// Load reads a configuration file and the environment, in the form of [os.Environ]. File may be
// empty. The limits of memory fit the container. The error is a [*strictyaml.ProblemsError] with
// all problems, unless the file cannot be read.
func Load(file string, environ []string) (*Config, error) {
	return Options{}.Load(file, environ)
}

// Load is [Load] with options.
func (o Options) Load(file string, environ []string) (*Config, error) {
	var data []byte
	if file != "" {
		var err error
		if data, err = Read(File(file)); err != nil {
			return nil, err
		}
	}
	o.container = containerMemory()
	c, err := o.Parse(file, data, environ)
	if err == nil {
		c.Limits.fitInto(o.container)
	}
	return c, err
}

// Parse is [Options.Load] for the text of a file. It also checks that the files named in the
// configuration are readable.
func (o Options) Parse(file string, data []byte, environ []string) (*Config, error) {
	c := Default()
	document := strictyaml.Parse(file, data)
	set := split(environ)
	named := o.namedVariables(document, set)
	c.Ignored = o.leaveOut(document, set)
	leaveOutCluster(document, set)
	c.Slips = append(document.Slips(), literalPlaceholders(document)...)
	for _, key := range expandedKeys() {
		expand(document, key, named, set)
	}
	for _, key := range listenKeys() {
		expandListener(document, key, named, set)
	}
	r := document.Decode(c)
	c.resolveFiles(filepath.Dir(file))
	c.Redis.noteURL(r, set)
	c.applyRedisVariables(r, set)
	c.Redis.noteDatabase(r, set)
	c.Telemetry.applyVariables(set)
	c.override(r, set, named)
	o.adapt(c, r, named)
	for _, word := range []*string{
		&c.Kinds.Preset, &c.Gateway.Proxy, &c.TLS.ClientAuth, &c.Telemetry.OTLPProtocol,
	} {
		*word = typed.Word(*word) // as for the keys with the tag oneof
	}
	if c.IsReplica() {
		c.warnOfClusterKeys(file, data)
	}
	c.Redis.derive(r)
	c.deriveDefaults(r)
	if !r.Given("limits.hot_bytes") {
		c.Limits.HotBytes = c.Limits.defaultHotBytes(o.container)
	}
	c.Slips = append(c.Slips, c.sizeSlips(r, o.container)...)
	c.dropDefaultURL(r)
	c.Origin.Postgres.HasDefaultConnections = c.Origin.Postgres.Enabled() &&
		!r.Given("origin.postgres.connections")
	c.check(r)
	if o.Running != nil && r.Err() == nil {
		checker{r}.lostKeys(o.Running, c)
	}
	c.foldTenants(r)
	c.Kinds.TenantInHeader = c.Origin.Headers.NameTenant()
	if err := r.Err(); err != nil {
		return nil, err
	}
	return c, nil
}

// resolveFiles makes relative paths in a configuration file count from its folder. Relative paths
// in variables count from the working directory.
func (c *Config) resolveFiles(folder string) {
	for key := range strictyaml.Keys(c) {
		f, ok := reflect.TypeAssert[*File](key.Value.Addr())
		if ok && *f != "" && !filepath.IsAbs(string(*f)) {
			*f = File(filepath.Join(folder, string(*f)))
		}
	}
	for _, keys := range []*FileOrURL{&c.Auth.JWT.JWKS, &c.Gateway.JWT.JWKS} {
		if *keys != "" && !keys.isURL() && !filepath.IsAbs(string(*keys)) {
			*keys = FileOrURL(filepath.Join(folder, string(*keys)))
		}
	}
	c.Origin.Headers.Resolve(folder)
}

// split returns the variables that are not empty.
func split(environ []string) map[string]string {
	set := map[string]string{}
	for _, line := range environ {
		if name, value, _ := strings.Cut(line, "="); value != "" {
			set[name] = withoutLineEnd(value)
		}
	}
	return set
}

// withoutLineEnd applies [usertext.Line] to the value of a variable, if that is one line of text.
func withoutLineEnd(value string) string {
	line := usertext.Line(value)
	switch {
	case line == "": // as an empty text, it could turn off a protection such as tls.cert
		return value
	case strings.Contains(line, "\n"): // in YAML, the last line end may be a part of a query
		return value
	}
	return line
}

// Variable returns the name of a key's environment variable.
func Variable(key string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
}

// override applies the variables of the keys and reports unknown ones, unless placeholders name
// them.
func (c *Config) override(r *strictyaml.Report, set, named map[string]string) {
	known := map[string]bool{ // variables of the command line and the examples
		prefix + "SERVER": true, prefix + "TOKEN": true, prefix + "CA": true, prefix + "NODES": true,
		prefix + "URL": true, // an application's own, which may name any protocol
	}
	for name := range named {
		known[name] = true
	}
	for key := range strictyaml.Keys(c) {
		name := Variable(key.Path)
		known[name] = true
		if value, ok := set[name]; ok {
			c.dropAlternative(key.Path)
			r.Override(key, name, value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if strings.HasPrefix(name, prefix) && !known[name] && !kubernetes.MatchString(name) {
			r.Variable(name, "", "is not the variable of a key; listen.rpc, for example, has %s",
				Variable("listen.rpc"))
		}
	}
}

// dropAlternative removes the other form of a secret, which a source of lower rank has set.
func (c *Config) dropAlternative(key string) {
	switch key {
	case "redis.password":
		c.Redis.PasswordFile = ""
	case "redis.password_file":
		c.Redis.Password = ""
	case "redis.sentinel_password":
		c.Redis.SentinelPasswordFile = ""
	case "redis.sentinel_password_file":
		c.Redis.SentinelPassword = ""
	case "origin.token":
		c.Origin.TokenFile = ""
	case "origin.token_file":
		c.Origin.Token = ""
	case "origin.postgres.url":
		c.Origin.Postgres.URLFile = ""
	case "origin.postgres.url_file":
		c.Origin.Postgres.URL = ""
	case "origin.postgres.password":
		c.Origin.Postgres.PasswordFile = ""
	case "origin.postgres.password_file":
		c.Origin.Postgres.Password = ""
	}
}

// Read reads a small file.
func Read(file File) ([]byte, error) {
	const limit = 1<<20 + 1 // one more than strictyaml accepts, so that it reports a larger file
	f, err := os.Open(string(file))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}

// Secret returns the token, which may be in a file.
func (o *Origin) Secret() (string, error) { return BearerToken(o.Token, o.TokenFile) }

// BearerToken returns a token for HTTP requests, or the one in the file.
func BearerToken(token Secret, file File) (string, error) {
	text, err := secret(token, file)
	if err != nil {
		return "", err
	}
	return text, origin.CheckToken(text)
}

// secret returns s, or the secret in the file.
func secret(s Secret, file File) (string, error) {
	if file != "" {
		data, err := Read(file)
		if err != nil {
			return "", err
		}
		if err := s.UnmarshalText(usertext.UTF8(data)); err != nil {
			return "", fmt.Errorf("%s %w", file, err)
		}
		if s == "" {
			return "", fmt.Errorf("%s is empty; write the secret into it", file)
		}
	}
	return s.Reveal(), nil
}

// straySpace warns of a space at an end of a password. It does not read a pipe.
func straySpace(key string, s Secret, file File) []string {
	if file != "" {
		if !isRegular(file) {
			return nil
		}
		key += "_file"
	}
	password, _ := secret(s, file) // the check reports an error
	slip := postgres.StraySpace(password)
	if slip == "" {
		return nil
	}
	return []string{key + " " + slip + ", which counts as a part of the password; remove it if " +
		"the login fails"}
}

// applyRedisVariables applies the four variables of the specification. REDIS_HOST without a port
// uses 6379. REDIS_PORT alone keeps the configured host.
//
// For a Service named redis, Kubernetes sets REDIS_PORT to a URL such as tcp://10.0.0.1:6379. Its
// port counts only together with REDIS_HOST.
func (c *Config) applyRedisVariables(r *strictyaml.Report, set map[string]string) {
	host, port := set["REDIS_HOST"], set["REDIS_PORT"]
	if address, ok := strings.CutPrefix(port, "tcp://"); ok {
		port = ""
		if host != "" {
			_, port, _ = net.SplitHostPort(address)
		}
	}
	name := "REDIS_HOST"
	if host == "" {
		name = "REDIS_PORT"
	}
	if host != "" || port != "" {
		c.apply(r, "redis.addresses", name, c.redisAddress(host, port))
	}
	if user := set["REDIS_USERNAME"]; user != "" {
		c.apply(r, "redis.username", "REDIS_USERNAME", user)
	}
	if password := set["REDIS_PASSWORD"]; password != "" {
		c.apply(r, "redis.password", "REDIS_PASSWORD", password)
	}
}

// redisAddress returns the value of redis.addresses. A port alone applies to each address.
func (c *Config) redisAddress(host, port string) string {
	configured := c.Redis.Addresses
	if len(configured) == 0 {
		configured = Default().Redis.Addresses
	}
	if host != "" {
		configured = configured[:1]
	}
	all := make([]string, len(configured))
	for i, a := range configured {
		name := cmp.Or(strings.Trim(host, "[]"), a.hostPort().Host())
		all[i] = net.JoinHostPort(name, cmp.Or(port, "6379"))
		if u, err := url.Parse(string(a)); err == nil && u.Host != "" {
			u.Host = all[i] // a URL keeps its encryption and its credentials
			all[i] = strings.ReplaceAll(u.String(), ",", "%2C")
		}
	}
	return strings.Join(all, ",")
}

func (c *Config) apply(r *strictyaml.Report, path, variable, value string) {
	for key := range strictyaml.Keys(c) {
		if key.Path == path {
			c.dropAlternative(path)
			r.Override(key, variable, value)
		}
	}
}
