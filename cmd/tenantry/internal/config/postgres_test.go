package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func TestPostgresURLMasksPasswords(t *testing.T) {
	for url, isShown := range map[config.PostgresURL]bool{
		"postgres://a@db:5432,db2:5432/app?sslmode=verify-full&sslrootcert=/ca.pem": true,

		"postgresql:///app":                      true,
		"postgres://a:hunter2@db/app":            false,
		"postgres://a:hun/ter?x=2@db/app":        false,
		"postgres://db/app?password=hunter2":     false,
		"postgres://db/app?p%61ssword=hunter2":   false,
		"postgres://db/app?sslpassword=hunter2":  false,
		"host=db user=tenantry password=hunter2": false,
	} {
		if got := fmt.Sprint(url); (got == string(url)) != isShown {
			t.Errorf("%s is shown as %s", string(url), got)
		}
	}
}

func TestPostgresSettings(t *testing.T) {
	const (
		database = "origin: {postgres: {url: 'postgres://a@localhost/app'}}\n"
		query    = "query: 'select 1 as tenant, 2 as key'"
		others   = "credit-config: {enabled: false}, user-status: {enabled: false}, config: " +
			"{enabled: false}, user: {enabled: false}, hierarchy: {enabled: false}, credit-balance: " +
			"{enabled: false}, history: {enabled: false}, audit-log: {enabled: false}"
	)
	role := func(keys string) string {
		return "kinds: {overrides: {role: {postgres: {" + keys + "}}, " + others + "}}\n"
	}
	mixed := "kinds: {overrides: {role: {postgres: {" + query + "}}}}\n"
	for _, tt := range []struct{ text, want string }{
		{database + role(query), `url ""; warnings []`},
		{database + role(query) + "tenants: {exists: '/{tenant}'}", `url "http://127.0.0.1:9000"`},
		{database + mixed, "no postgres.query, so a node reads them from http://127.0.0.1:9000: credit-"},
		{database, "origin.postgres has no effect"},
		{
			"origin: {postgres: {url: 'postgres://a@db/app'}}\n" + role(query), "does not verify the server",
		},
		{
			"origin: {postgres: {url: 'postgres://a@db/app?sslmode=verify-full'}}\n" + role(query),
			"warnings []",
		},
		{
			"origin: {url: '', postgres: {url: 'postgres://a@db/app'}}\n" + mixed,
			"origin.url: is empty, but",
		},
		{"origin: {postgres: {url: 'db:5432'}}", "is not the URL of a database"},
		{"origin: {postgres: {password: a}}", "origin.postgres.url: is missing"},
		{role(query), "origin.postgres.url: is missing"},
		{role("tables: {roles: {}}"), "origin.postgres.url: is missing"},
		{database + role("query: select id as key from roles"), "has no column tenant"},
		{database + role("query: select org as tenant from roles"), "has no column key"},
		{database + role("query: delete from roles returning *"), "is not a query"},
		{database + role("query: select tenant from key where org = $1"), "has the parameter $1"},
		{database + role("query: select tenant from key where until > NOW()"), "uses now()"},
		{
			database + role("query: select tenant from key -- only those where active"),
			"all after -- is a comment",
		},
		{database + role(query+", tables: {roles: {times: [changed.a]}}"), "not the name of a column"},
		{database + role(query+", tables: {roles: {times: [a, A]}}"), "names the time A again"},
		{
			database + role("query: select tenant from key where a > now(), tables: {key: {times: [a]}}"),
			"warnings []",
		},
		{database + role(query+", tables: {'a; b': {}}"), "is not the name of a table"},
		{database + role(query+", tables: {roles: {}, Roles: {}}"), "another spelling"},
		{database + role(query+", tables: {roles: {key: id}}"), "write changed.id"},
		{database + role(query+", tables: {roles: {key: md5(changed::text)}}"), "changed.COLUMN"},
		{
			database + "kinds: {overrides: {role: {class: reference, topics: null, event: null, " +
				"postgres: {" + query + "}}, " + others + "}}", "warnings []",
		},
		{database + role(query+", tables: {roles: {key: 'changed.id) or (1'}}"), "not open"},
		{
			database + "kinds: {overrides: {history: {postgres: {" + query + "}}}}",
			"contradicts class on-demand",
		},
		{
			database + "kinds: {overrides: {new: {class: critical, ttl: 1h, postgres: {" + query + "}}}}",
			"tenantry postgres tables",
		},
	} {
		var got string
		if c, err := new(config.Options).Parse("t.yaml", []byte(tt.text), nil); err != nil {
			got = err.Error()
		} else {
			set, _ := c.Kinds.Set()
			got = fmt.Sprintf("url %q; warnings %v", c.Origin.URL,
				append(c.Origin.Warnings(set), set.Warnings()...))
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s\ngives %s\nwant %s", tt.text, got, tt.want)
		}
	}
}
