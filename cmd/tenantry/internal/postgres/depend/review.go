package depend

import (
	"context"
	"slices"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

// Review compares the entries of a file with the derived ones, without reading rows. [Coverage] is
// a node's yes or no. A review has the details for a person.
type Review struct {
	// NewNotes is the same as in [Coverage].
	NewNotes []string
	// Judgments has each entry that could miss an item.
	Judgments []Judgment
	// Unwatched has the tables that the query reads, and that have no entry.
	Unwatched []Unwatched
}

// Judgment compares one entry with the derived one.
type Judgment struct {
	Table *Relation
	Given kinds.Table
	// Right is the derived entry, with the name and the times of the given one.
	Right    *Entry
	Likeness Likeness
	// HasNamesake is set if the table needs its schema, and the query also reads the one without.
	HasNamesake bool
}

// Unwatched is a table without an entry.
type Unwatched struct {
	Name string
	// Right is its derived entry, or nil.
	Right *Entry
}

// Review returns the review of a kind with tables. It has only notes if stamped entries miss
// changes, because no edit is the remedy for that. [Coverage] reports them.
func (a *Analysis) Review(ctx context.Context) (*Review, error) {
	derived, err := a.derive(ctx)
	if err != nil {
		return nil, err
	}
	r := &Review{NewNotes: derived.notesBeyond(a.kind.Stamp())}
	isCovering := false
	if a.unclear == nil {
		_, short, err := a.short(ctx)
		if err != nil {
			return nil, err
		}
		isCovering = len(short) == 0
	}
	if a.kind.HasDerivedTables() && !isCovering {
		return r, nil
	}

	for _, given := range a.kind.Tables() {
		j, err := a.judgment(ctx, derived, given, isCovering)
		if err != nil {
			return nil, err
		}
		if j != nil {
			r.Judgments = append(r.Judgments, *j)
		}
	}
	tables, err := unwatched(ctx, a.conn, a.kind)
	if err != nil {
		return nil, err
	}
	for _, t := range tables {
		if !t.canHaveTriggers { // a materialized view needs none, and the others are blind spots
			continue
		}
		u := Unwatched{Name: t.name}
		for i, e := range derived.Entries {
			if e.relation.SQL == t.name {
				u.Right = &derived.Entries[i]
			}
		}
		r.Unwatched = append(r.Unwatched, u)
	}
	return r, nil
}

// judgment returns nil if there is nothing to judge. If isCovering is set, all entries together
// follow from the query.
func (a *Analysis) judgment(ctx context.Context, derived *Derivation, given kinds.Table,
	isCovering bool) (*Judgment, error) {
	if a.kind.PerTenant() {
		given.Key = ""
	}
	table, err := a.Find(ctx, given.Schema, given.Name)
	if postgres.IsDenied(err) { // the catalog is closed
		return nil, nil
	}
	if err != nil || (given.Tenant == "" && given.Key == "") {
		return nil, err
	}
	right := &Entry{relation: table}
	switch e := derived.find(table); {
	case e != nil:
		*right = *e
	case a.unclear == nil: // the query does not name the table
		return nil, nil
	}
	right.Schema, right.Name = given.Schema, given.Name
	right.Times, right.Unowned = given.Times, given.Unowned

	like := (&comparison{a, derived, right, a.kind.Tables()}).judge(ctx, given)
	if isCovering && right.function == "" {
		like = Covers
	}
	return &Judgment{table, given, right, like, a.hasNamesake(table)}, nil
}

func (a *Analysis) hasNamesake(r *Relation) bool {
	return !r.IsVisible && slices.ContainsFunc(a.Tables, func(o *derive.Table) bool {
		return o.Name == r.Name && a.known(o.Relation).IsVisible
	})
}
