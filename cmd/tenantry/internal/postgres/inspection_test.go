package postgres

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

func TestOldInspectionStaysUntilItChanges(t *testing.T) {
	t.Parallel()
	conn, err := pgconn.Connect(t.Context(), postgrestest.New(t).URL("postgres", "postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	const file = `kinds: [{name: item, class: critical, ttl: 1h,
  postgres: {query: "select tenant, key from items", tables: {items: {}}}}]`
	set, err := kinds.Parse("kinds.yaml", []byte(file), kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	q := &Query{new(Database), set.Kinds()[0]}
	for _, step := range []struct {
		sql   string
		isNew bool
	}{
		{"create table items (tenant int, key int)", true},
		{"insert into items values (1, 1)", false},
		{"alter table items rename to former; create view items as table former", true},
	} {
		if err := conn.Exec(t.Context(), step.sql).Close(); err != nil {
			t.Fatal(err)
		}
		if _, isNew, err := q.footprint(t.Context(), conn); isNew != step.isNew || err != nil {
			t.Fatalf("%s: inspected: %t, %v", step.sql, isNew, err)
		}
		q.inspection().at = time.Now().Add(-inspectionTTL)
	}
}
