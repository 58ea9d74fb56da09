package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// Options adapt the configuration of production to a command that needs only a part of it.
type Options struct {
	// Ignore lists keys and sections, such as "origin.token" and "redis". They keep their defaults,
	// even if the file or a variable sets them. An unknown key in them is still a problem.
	Ignore []string
	// Database is the value of the flag --database. Unless it is empty, it replaces the URL and the
	// password of origin.postgres, in all their forms. It may be ${NAME}.
	Database string
	// OtherDatabase is the value of that flag while a command reads the file's own URL. A variable
	// that it names is not unknown.
	OtherDatabase string
	// IsDraft accepts queries that still lack their tables.
	IsDraft bool
	// Running is the configuration that a reload replaces, or nil. Its authentication and its plan
	// end only if the file says so.
	Running *Config

	omitsHeaderFiles  bool
	omitsCertificates bool // in origin.postgres.url

	container Size // its limit of memory; 0: none
}

// servingKeys returns the sections that only a serving node needs, and further keys.
func servingKeys(more ...string) []string {
	sections := []string{
		"node", "listen", "advertise", "cluster", "ring", "redis", "coherence", "auth", "cors", "tls",
	}
	return append(sections, more...)
}

// httpKeys returns the keys of an HTTP origin that may name variables or files.
func httpKeys() []string {
	return []string{"origin.url", "origin.token", "origin.token_file", "origin.tls"}
}

// forOrigin returns the options of a command that needs only the kinds and their origins.
func forOrigin() Options {
	return Options{Ignore: servingKeys("gateway", "telemetry"), IsDraft: true}
}

// ForRoutes returns the options of a command that needs only the gateway.
func ForRoutes() Options { return Options{Ignore: servingKeys("origin", "kinds", "decisions")} }

// ForDatabase returns the options of a command that needs only the kinds and the database.
func ForDatabase() Options {
	return Options{Ignore: append(forOrigin().Ignore, httpKeys()...), omitsHeaderFiles: true}
}

// ForMigration returns the options of a command that needs only the kinds, and perhaps the user of
// the database.
func ForMigration(needsUser bool) Options {
	o := ForDatabase()
	o.Ignore = append(o.Ignore, "origin.postgres.password", "origin.postgres.password_file")
	o.omitsCertificates = true
	if !needsUser {
		o.Database = "postgres://" // queries need some URL
	}
	return o
}

// certificateParameter matches a parameter of a database's URL that names a file.
var certificateParameter = regexp.MustCompile(`([?&]ssl(?:rootcert|cert|key)=)[^&]*`)

// adapt applies the options to a decoded configuration, before its check.
func (o Options) adapt(c *Config, r *strictyaml.Report, named map[string]string) {
	c.Kinds.IsDraft = o.IsDraft
	if o.Database != "" {
		c.applyDatabase(r, o.Database, named)
	}
	if o.omitsHeaderFiles {
		c.Origin.Headers.OmitFiles()
		c.Kinds.OmitsHeaderFiles = true
	}
	if o.omitsCertificates {
		url := string(c.Origin.Postgres.URL)
		c.Origin.Postgres.URL = PostgresURL(certificateParameter.ReplaceAllString(url, "$1"))
	}
}

// applyDatabase applies the flag --database.
func (c *Config) applyDatabase(r *strictyaml.Report, flag string, named map[string]string) {
	const key = "origin.postgres.url"
	if !wantsVariable(flag) {
		c.apply(r, key, "--database", flag)
		return
	}
	url, err := expandURL(flag, named)
	if err != nil {
		r.Variable("--database", key, "%v", err)
		return
	}
	c.apply(r, key, "--database ${"+variableOf(flag)+"}", url)
}

// leaveOut removes the keys that the options ignore or replace from a file and from the variables.
// It returns the entries of Ignore that were set.
func (o Options) leaveOut(d strictyaml.Document, set map[string]string) (ignored []string) {
	for _, part := range o.Ignore {
		wasSet := removeKeys(d, set, part)
		if wasSet {
			ignored = append(ignored, part)
		}
	}
	if slices.Contains(o.Ignore, "redis") {
		removeRedisVariables(set)
	}
	if o.Database != "" {
		for _, key := range []string{"url", "url_file", "password", "password_file"} {
			removeKeys(d, set, "origin.postgres."+key)
		}
	}
	return ignored
}

func removeRedisVariables(set map[string]string) {
	maps.DeleteFunc(set, func(name, _ string) bool { return strings.HasPrefix(name, "REDIS_") })
}

// removeKeys removes one key, or the known keys of a section.
func removeKeys(d strictyaml.Document, set map[string]string, part string) (wasSet bool) {
	for key := range strictyaml.Keys(new(Config)) {
		if key.Path != part && !strings.HasPrefix(key.Path, part+".") {
			continue
		}
		if !member(d, key.Path).IsZero() || set[Variable(key.Path)] != "" {
			wasSet = true
		}
		strictyaml.Remove(d.Root, strings.Split(key.Path, ".")...)
		delete(set, Variable(key.Path))
	}
	return wasSet
}
