package config

import (
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
)

// Postgres configures the database of the kinds with a query or tables.
type Postgres struct {
	URL          PostgresURL   `yaml:"url" doc:"the primary, such as postgres://tenantry@db/app?sslmode=verify-full&sslrootcert=/etc/db/ca.pem, or ${NAME} of a variable"`
	URLFile      File          `yaml:"url_file" doc:"file with the URL"`
	Password     Secret        `yaml:"password" doc:"password, instead of one in the URL"`
	PasswordFile File          `yaml:"password_file" doc:"file with the password"`
	Connections  int           `yaml:"connections" default:"varies" min:"1" max:"1000" doc:"most connections for reads; default: a tenth of those that the server allows, from 2 to 8"`
	Outbox       string        `yaml:"outbox" doc:"schema of the outbox, beginning with tenantry_; each cluster needs its own"`
	Grants       outbox.Grants `yaml:"grants" oneof:"columns|tables" doc:"privileges of the nodes' role: columns (only those in use), or tables (the whole tables in use, which also covers a column that a migration replaces)"`
	Poll         time.Duration `yaml:"poll" default:"varies" min:"1ms" max:"1h" doc:"time between polls of the outbox; a longer time delays commits, at most until the next proof; default with the preset postgres: 250ms"`

	RelaxedProofs bool `yaml:"relaxed_proofs" default:"varies" doc:"make half as many regular proofs while Redis is healthy; default with the preset postgres, unless poll is set: true"`

	// HasDefaultConnections says that nobody has set Connections. This is not a key.
	HasDefaultConnections bool
}

// PostgresURL is the URL of a database. Every form of printing masks one that may have a password.
type PostgresURL string

// withoutPassword matches a URL with at most a user, and with no encoded name of a parameter.
var withoutPassword = regexp.MustCompile(
	`^postgres(ql)?://([^:@/?]*@)?[^@?]*(\?(\w+=[^@&]*&?)*)?$`)

// UnmarshalText implements [encoding.TextUnmarshaler].
func (u *PostgresURL) UnmarshalText(text []byte) error { return (*Secret)(u).UnmarshalText(text) }

// String implements [fmt.Stringer].
func (u PostgresURL) String() string {
	if text := string(u); withoutPassword.MatchString(text) && !strings.Contains(text, "password") {
		return text
	}
	return Secret(u).String()
}

// GoString implements [fmt.GoStringer].
func (u PostgresURL) GoString() string { return strconv.Quote(u.String()) }

// MarshalText implements [encoding.TextMarshaler].
func (u PostgresURL) MarshalText() ([]byte, error) { return []byte(u.String()), nil }

// Enabled reports whether there is a database.
func (p *Postgres) Enabled() bool { return p.URL != "" || p.URLFile != "" }

// Database returns the settings of the pool for reads.
func (o *Origin) Database() postgres.Settings {
	p := o.Postgres
	source := func() (url, password string, err error) {
		if url, err = secret(Secret(p.URL), p.URLFile); err != nil {
			return "", "", fmt.Errorf("origin.postgres.url_file: %w", err)
		}
		if password, err = secret(p.Password, p.PasswordFile); err != nil {
			return "", "", fmt.Errorf("origin.postgres.password_file: %w", err)
		}
		return strings.TrimSpace(url), password, nil
	}
	return postgres.Settings{
		Source: source, Timeout: o.Timeout,
		Connections: p.Connections, FollowsLimit: p.HasDefaultConnections,
	}
}

func (k checker) postgres(p *Postgres) {
	if err := outbox.CheckSchema(p.Outbox); err != nil {
		k.add("origin.postgres.outbox", "%v", err)
	}
	if !p.Enabled() {
		if p.Password != "" || p.PasswordFile != "" {
			k.conflict("origin.postgres.url", "origin.postgres", "is missing; the password needs it")
		}
		return
	}
	k.secret("origin.postgres.url", Secret(p.URL), p.URLFile, func(url string) error {
		_, err := postgres.ParseURL(strings.TrimSpace(url))
		return err
	})
	k.secret("origin.postgres.password", p.Password, p.PasswordFile, nil)
	for key, file := range map[string]File{"url_file": p.URLFile, "password_file": p.PasswordFile} {
		if file != "" && !isRegular(file) {
			k.add("origin.postgres."+key, "is not a regular file; a node reads it for each connection")
		}
	}
}

// dropDefaultURL removes the default of origin.url if the database serves everything.
func (c *Config) dropDefaultURL(r *strictyaml.Report) {
	if !c.Origin.Postgres.Enabled() || r.Given("origin.url") {
		return
	}
	c.Origin.HasDefaultURL = true
	if set, err := c.Kinds.Set(); err == nil && len(set.OverHTTP()) == 0 && c.Tenants.Exists == "" {
		c.Origin.URL = ""
	}
}

// sources requires the origins that the kinds use.
func (k checker) sources(c *Config, set *kinds.Set) {
	switch o := &c.Origin; {
	case !o.Postgres.Enabled():
		if set.UsesPostgres() {
			k.add("origin.postgres.url", "is missing, but a kind has postgres.query or postgres.tables; "+
				`write a URL such as postgres://tenantry@db/app, or "${DATABASE_URL}"`)
		}
	case o.URL != "":
	case len(set.OverHTTP()) > 0:
		k.add("origin.url", "is empty, but these kinds have no postgres.query: %s; %s",
			strings.Join(set.OverHTTP(), ", "), httpAdvice)
	case c.Tenants.Exists != "":
		k.add("tenants.exists", "is a path, but origin.url is empty; remove it")
	}
}

const httpAdvice = "set origin.url, or give each a query or {enabled: false}"

// Warnings returns what deserves attention about the database of a valid configuration.
func (o *Origin) Warnings(set *kinds.Set) (all []string) {
	if !o.Postgres.Enabled() {
		return nil
	}
	if !set.UsesPostgres() {
		all = append(all, "origin.postgres has no effect, because no kind has postgres.query or "+
			"postgres.tables")
	}
	if names := set.OverHTTP(); len(names) > 0 && o.HasDefaultURL {
		all = append(all, fmt.Sprintf("these kinds have no postgres.query, so a node reads them from "+
			"%s: %s; %s", o.URL, strings.Join(names, ", "), httpAdvice))
	}
	all = append(all, straySpace("origin.postgres.password", o.Postgres.Password,
		o.Postgres.PasswordFile)...)
	conn, err := o.Database().Parse()
	if err != nil {
		return all // the node reports it
	}
	isSocket := strings.HasPrefix(conn.Host, "/")
	isLocal := isSocket || Address(net.JoinHostPort(conn.Host, "0")).Loopback()
	t := conn.TLSConfig
	isVerified := t != nil && (!t.InsecureSkipVerify || t.VerifyPeerCertificate != nil)
	if !isLocal && !isVerified {
		all = append(all, "origin.postgres.url does not verify the server; add sslmode=verify-full, and "+
			"sslrootcert=FILE for an authority of your own")
	}
	return all
}
