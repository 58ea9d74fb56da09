package devproxy

import (
	"context"
	"regexp"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// profileKey holds the [*profile] of a connection of the node.
const profileKey = "profile for visits"

// profile has the settings of the node's own connection. A visit takes them along, so that a query
// means the same inside and outside of a test's transaction.
type profile struct {
	settings       map[string]string
	serverEncoding string
	// data is the CustomData of the guests.
	data map[string]any
}

// customSetting matches a name such as app.region, as a parameter of a URL or within its options.
var customSetting = regexp.MustCompile(`(?:^|-c\s*|--)(\w+(?:\.\w+)+)=`)

// settingNames returns the settings that can change the rows of a query. The server does not list
// custom ones, so they come from the node's URL.
func settingNames(cfg *pgconn.Config) []string {
	names := []string{"search_path", "timezone"}
	for name, value := range cfg.RuntimeParams {
		text := name + "="
		if name == "options" {
			text = value
		}
		for _, match := range customSetting.FindAllStringSubmatch(text, -1) {
			names = append(names, match[1])
		}
	}
	return names
}

func profileOf(ctx context.Context, own *pgconn.PgConn, names []string) (*profile, error) {
	if known, ok := own.CustomData()[profileKey].(*profile); ok {
		return known, nil
	}
	p := &profile{
		settings: make(map[string]string), serverEncoding: own.ParameterStatus("server_encoding"),
		data: make(map[string]any),
	}
	sql := "select name, current_setting(name, true) from unnest(" + sqltext.Array(names) + ") name"
	err := postgres.Select(ctx, own, sql, nil, func(row [][]byte) error {
		p.settings[string(row[0])] = string(row[1])
		return nil
	})
	if err != nil {
		return nil, err
	}
	p.settings["search_path"] += ", pg_temp" // or a test's temporary table would hide a real one
	own.CustomData()[profileKey] = p
	return p, nil
}

// statements return the SQL that gives a transaction the settings.
func (p *profile) statements() []string {
	all := []string{"reset all", "reset role", "set local client_encoding = 'UTF8'"}
	for name, value := range p.settings {
		all = append(all, "select pg_catalog.set_config("+sqltext.Literal(name)+", "+
			sqltext.Literal(value)+", true)")
	}
	return all
}
