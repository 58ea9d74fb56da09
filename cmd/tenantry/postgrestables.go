package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/atomicfile"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/strictyaml"
)

func postgresTablesCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "tables [FILE]",
		Short: "Print the configuration with the tables and times of each query",
		Long: `Print the file again, with tables and times for each query that has no tables.
All other text stays. If those queries are in kinds.file, print that file.

Where a query shows no path from a table to the tenant or the key, the entry
names more, and a comment says what that costs. After you change a query,
remove its tables, and run the command again.

The command reads only the catalog, so it works before the migration.

The exit status is 1 if a query fails or cannot be followed, and 3 if the
database is unreachable.`,
		Example: "  tenantry postgres tables --config tenantry.yaml --write",
		Args:    requiredFile("config"),
	}
	var file string
	registerConfig(c, &file)
	write := c.Flags().Bool("write", false, "replace the file instead of printing it")
	c.RunE = func(c *cobra.Command, _ []string) error {
		data, err := config.Read(config.File(file))
		if err != nil {
			return configError(err)
		}
		if len(data) == 0 {
			return fmt.Errorf("%s is empty; if > has emptied it, restore it, and use --write", file)
		}
		cfg, err := config.ParseDraft(file, data, os.Environ())
		if err != nil {
			return configError(err)
		}
		d := &draft{file: file, data: data, log: c.ErrOrStderr()}
		if err := d.complete(c.Context(), cfg); err != nil {
			return err
		}
		if *write {
			return atomicfile.Edit(d.file, func([]byte) ([]byte, error) { return d.data, nil })
		}
		_, err = c.OutOrStdout().Write(d.data)
		return err
	}
	return c
}

// draft is a file while its queries get tables.
type draft struct {
	file string
	data []byte
	log  io.Writer
}

func (d *draft) complete(ctx context.Context, cfg *config.Config) error {
	set, err := postgresKinds(cfg)
	if err != nil {
		return err
	}
	var lacking []*kinds.Kind
	for _, k := range set.Kinds() {
		switch {
		case k.Query() == "":
		case len(k.Tables()) == 0:
			lacking = append(lacking, k)
		default:
			fmt.Fprintf(d.log, "kind %s keeps its tables; remove them to derive them again\n", k.Name())
		}
	}
	if len(lacking) > 0 && !slices.ContainsFunc(lacking, d.hasQuery) && cfg.Kinds.File != "" {
		d.file = string(cfg.Kinds.File)
		fmt.Fprintln(d.log, "the queries are in", printable(d.file))
		d.data, err = config.Read(cfg.Kinds.File)
		if err != nil {
			return err
		}
	}
	database, err := node.OpenDatabase(cfg)
	if err != nil {
		return &exitError{exitUnreachable, err}
	}
	defer database.Close()
	var failures []error
	for _, k := range lacking {
		err := d.add(ctx, database, k)
		if errors.Is(err, origin.ErrNoConnection) {
			return &exitError{exitUnreachable, err}
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: kind %s: %w", k.Place("postgres.query"), k.Name(),
				err))
		}
	}
	if failures != nil {
		return &exitError{exitNegative, errors.Join(failures...)}
	}
	return nil
}

func (d *draft) hasQuery(k *kinds.Kind) bool {
	return strings.HasPrefix(k.Place("postgres.query"), d.file+":")
}

func (d *draft) add(ctx context.Context, database *postgres.Database, k *kinds.Kind) error {
	derived, err := database.Derive(ctx, k)
	if err != nil {
		return err
	}
	lines := comments(derived.Notes)
	for _, e := range derived.Entries {
		lines = slices.Concat(lines, comments(e.Notes), []string{e.String()})
	}
	section := func(root *yaml.Node) *yaml.Node {
		for _, kind := range strictyaml.Member(root, "kinds").Content {
			if strictyaml.Member(kind, "name").Value == k.Name() {
				return strictyaml.Member(kind, "postgres")
			}
		}
		return strictyaml.Member(root, "kinds", "overrides", k.Name(), "postgres")
	}
	data, err := strictyaml.Insert(d.data,
		strictyaml.Insertion{Parent: section, Sibling: "query", Key: "tables", Lines: lines})
	if err != nil || !d.hasQuery(k) {
		return fmt.Errorf("cannot add its tables to %s; put these lines beside the query:\ntables:\n  %s",
			d.file, strings.Join(lines, "\n  "))
	}
	d.data = data
	return nil
}

// comments returns sentences as lines of YAML.
func comments(notes []string) (lines []string) {
	const width = 90
	for _, note := range notes {
		line := "#"
		for word := range strings.FieldsSeq(printable(note)) {
			if len(line)+len(word) >= width && line != "#" {
				lines, line = append(lines, line), "#"
			}
			line += " " + word
		}
		lines = append(lines, line)
	}
	return lines
}
