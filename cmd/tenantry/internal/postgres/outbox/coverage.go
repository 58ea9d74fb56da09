package outbox

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
)

// coverage says whether the tables of a kind name each change of its query.
type coverage struct {
	// problem costs the proof. Only tables with a stamp can have one.
	problem string
	// warnings are for the log.
	warnings []string
	// hasFailed is set if the database has not answered.
	hasFailed bool
}

// coverageRetry is the time after which a node derives again while it has a problem. A new unique
// index may solve it, and is no part of a footprint.
const coverageRetry = 10 * time.Second

// cover derives the tables of a kind again.
func (d database) cover(ctx context.Context, k *kinds.Kind) coverage {
	if err := k.CheckStamp(); err != nil {
		return coverage{problem: err.Error()}
	}
	if k.Query() == "" {
		return coverage{}
	}
	var found depend.Coverage
	err := d.use(ctx, func(ctx context.Context, conn *pgconn.PgConn) (err error) {
		found, err = depend.CoverOn(ctx, conn, k)
		return err
	})
	c := coverage{hasFailed: err != nil, warnings: found.NewNotes}
	switch {
	case !k.HasDerivedTables():
		for _, entry := range found.Lacks {
			c.warnings = append(c.warnings, "it covers fewer changes than the derived mapping "+entry)
		}
		if found.Obstacle != "" && !found.IsUnclear {
			c.warnings = append(c.warnings, found.Obstacle)
		}
	case err != nil:
		c.problem = fmt.Sprintf("cannot derive the tables of kind %s: %v", k.Name(),
			postgres.Explain(err))
	case len(found.Lacks) > 0:
		c.problem = fmt.Sprintf("the derived tables of kind %s would miss changes, because a view, a "+
			"function, or a table has changed; %s; the query now needs %s", k.Name(), kinds.DeriveAgain,
			strings.Join(found.Lacks, ", "))
	case found.Obstacle != "":
		c.problem = fmt.Sprintf("the derived tables of kind %s may miss changes: %s", k.Name(),
			found.Obstacle)
	}
	return c
}

// addCoverage adds the coverage of a kind, whose footprint the catalog has. It takes a good one
// from the last catalog if it can.
func (d database) addCoverage(ctx context.Context, c, last *catalog, k *kinds.Kind) {
	name := k.Name()
	found := last.coverage[name]
	isSame := last.kinds == c.kinds && last.footprints[name].Version == c.footprints[name].Version
	if !isSame || found.problem != "" || found.hasFailed {
		found = d.cover(ctx, k)
	}
	c.coverage[name] = found
	if found.problem != "" || found.hasFailed {
		c.expires = time.Now().Add(coverageRetry)
	}
	if found.problem != "" {
		c.isPartial = c.isPartial || found.hasFailed
		c.problems = append(c.problems,
			postgres.Finding{Kind: name, Place: k.Place("postgres.derived"), Text: found.problem})
	}
}

// followCoverage warns about entries that have begun to miss changes. It doubts a kind whose
// problem has ended, because its values may have missed changes meanwhile.
func (p *prover) followCoverage(last, now *catalog) {
	for kind, c := range now.coverage {
		before := last.coverage[kind]
		isRepaired := before.problem != "" && c.problem == ""
		seesAgain := last.isBlind(kind) && !now.isBlind(kind)
		if isRepaired || seesAgain {
			p.cfg.Node.DoubtEverywhere(kind)
		}
		for _, text := range c.warnings {
			if !slices.Contains(before.warnings, text) {
				p.cfg.Logger.Warn("postgres.tables may miss changes", "kind", kind, "note", text)
			}
		}
	}
}
