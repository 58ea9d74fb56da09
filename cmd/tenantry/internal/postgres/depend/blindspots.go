package depend

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

//go:embed blindspots.sql
var blindSpotsSQL string

// BlindSpots returns a phrase for each way in which a query may read data that no trigger watches,
// such as "reads the foreign table bans". It returns none if a person has added entries for the
// tables behind them all. It reads no rows, and needs no right to any.
//
// Nothing shows which tables lie behind a spot. So an entry counts as theirs if a person has
// written it, and the visible SQL has no use for it. Each unwatched relation needs one such entry.
// All functions together need one, because they may read the same table.
func BlindSpots(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) ([]string, error) {
	if k.Query() == "" {
		return nil, nil
	}
	f, err := postgres.InspectQuery(ctx, conn, k)
	if err != nil {
		return nil, err
	}
	objects, err := objectsIn(ctx, conn, f)
	if err != nil {
		return nil, err
	}
	s := &spotSearch{conn: conn, kind: k, objects: objects}
	s.readSQL(k.Query())
	for _, o := range objects {
		s.readObject(o)
	}
	if f.Version != "" { // or else the catalog is closed
		if err := s.askCatalog(ctx, f); err != nil {
			return nil, err
		}
	}

	slices.Sort(s.relations)
	slices.Sort(s.calls)
	spots := slices.Compact(slices.Concat(s.relations, s.calls))
	if len(spots) == 0 || k.HasDerivedTables() {
		return spots, nil
	}
	spare, err := s.countSpareEntries(ctx)
	if err != nil || spare >= len(s.relations)+min(1, len(s.calls)) {
		return nil, err
	}
	return spots, nil
}

// spotSearch is one run of [BlindSpots].
type spotSearch struct {
	conn    *pgconn.PgConn
	kind    *kinds.Kind
	objects []*object

	// words are the names in the query, its views, and its functions in SQL or PL/pgSQL.
	words []string
	// relations and calls are the spots.
	relations, calls []string
}

func (s *spotSearch) readSQL(sql string) {
	s.words = append(s.words, sqltext.Names(sql)...)
	for _, name := range sqltext.OpaqueCalls(sql) {
		s.calls = append(s.calls, "calls "+name)
	}
}

// asksServer matches the ways in which Python, Perl, Tcl, R, and JavaScript run a query.
var asksServer = regexp.MustCompile(`(?i)plpy|plv8|spi[_.]|exec`)

func (s *spotSearch) readObject(o *object) {
	if o.Type == typeFunction && o.Language != "sql" && o.Language != "plpgsql" {
		if !o.IsImmutable || asksServer.MatchString(o.SQL) {
			s.calls = append(s.calls, "calls the function "+o.Name+" in the language "+o.Language)
		}
		return
	}
	s.readSQL(o.SQL)
	if o.Type == typeFunction && sqltext.IsDynamic(o.SQL) {
		s.calls = append(s.calls, "calls the function "+o.Name+" with dynamic SQL")
	}
}

// catalogSpot is a row of blindspots.sql.
type catalogSpot struct {
	Type, Name, SQL string
	// IsChild is set for a partition or a child of another table of the footprint.
	IsChild bool
}

func (s *spotSearch) askCatalog(ctx context.Context, f *postgres.Footprint) error {
	words, err := json.Marshal(append([]string{}, s.words...))
	if err != nil {
		return err
	}
	var found []catalogSpot
	parameters := [][]byte{[]byte(f.IDs), words}
	err = postgres.Select(ctx, s.conn, blindSpotsSQL, parameters, func(row [][]byte) error {
		found = append(found, catalogSpot{})
		return json.Unmarshal(row[0], &found[len(found)-1])
	})
	if err != nil {
		return err
	}

	analysis := sync.OnceValues(func() (*Analysis, error) { return Analyze(ctx, s.conn, s.kind) })
	for _, spot := range found {
		if spot.Type == typeFunction {
			s.calls = append(s.calls, "calls the compiled function "+spot.Name)
			continue
		}
		// A footprint also has a table if the query only uses a column of that name.
		if spot.Type != "catalog" && !spot.IsChild {
			a, err := analysis()
			if err != nil {
				return err
			}
			if !a.mayRead(spot.Name) {
				continue
			}
		}
		s.relations = append(s.relations, "reads the "+spot.Type+" "+spot.SQL)
	}
	return nil
}

// mayRead reports whether the query, a view, or a function may read a relation with a name.
func (a *Analysis) mayRead(name string) bool {
	isIt := func(t *derive.Table) bool { return t.Name == name }
	if a.unclear != nil || slices.ContainsFunc(a.Tables, isIt) {
		return true
	}
	hasName := func(o *object) bool { return o.Name == name }
	return slices.ContainsFunc(a.objects, func(f *object) bool {
		return f.Type == typeFunction && slices.ContainsFunc(f.reach(a.objects), hasName)
	})
}

// countSpareEntries counts the entries for tables that the visible SQL does not read.
func (s *spotSearch) countSpareEntries(ctx context.Context) (n int, _ error) {
	relations := NewRelations(s.conn)
	for _, t := range s.kind.Tables() {
		table, err := relations.Find(ctx, t.Schema, t.Name)
		if errors.Is(err, ErrNoTable) {
			continue
		}
		if err != nil {
			return 0, err
		}
		isInFootprint := slices.ContainsFunc(s.objects, func(o *object) bool {
			return o.Schema == table.Schema && o.Name == table.Name
		})
		if !isInFootprint || !slices.Contains(s.words, table.Name) {
			n++
		}
	}
	return n, nil
}
