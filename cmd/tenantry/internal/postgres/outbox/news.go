package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// cursor is the part of an outbox's history that peeks need not read again.
type cursor struct {
	position
	// snapshot has the transactions that had ended, in SQL's notation. It is empty in format 3.
	snapshot string
}

// news is the result of a peek.
type news struct {
	cursor
	changed []tenantKind
}

// tenantKind is a kind of a tenant. An empty name stands for all.
type tenantKind struct{ tenant, kind string }

// maxNews limits the rows of a peek, and the pairs of its rounds. Beyond it, all count as changed.
const maxNews = 1000

func (f *Follower) askForNews(ctx context.Context, p *peek, since cursor) (news, error) {
	if since.snapshot == "" {
		return f.db.newsOfFormat3(ctx, p, since)
	}
	rows, err := f.db.news(ctx, since)
	if err != nil {
		return news{}, err
	}
	found, err := decodeNews(rows, f.relay.usable().triggers)
	found.Epoch = since.Epoch
	return found, err
}

// news returns the rows of sql/news.sql.
func (d database) news(ctx context.Context, since cursor) ([][][]byte, error) {
	const selection = "select round, snapshot, pairs, source, old_row, new_row from "
	return d.ask(ctx, question{
		plain: selection + fmt.Sprintf("%s.pooled_news(%s, %d, %s, %d)", d.schema,
			sqltext.Literal(since.Epoch), since.Round, sqltext.Literal(since.snapshot), maxNews),
		prepared:   selection + fmt.Sprintf("%s.news($1, $2, $3, %d) limit %[2]d", d.schema, maxNews),
		parameters: []string{since.Epoch, strconv.FormatInt(since.Round, 10), since.snapshot},
	})
}

func decodeNews(rows [][][]byte, triggers []trigger) (found news, err error) {
	if len(rows) == 0 || rows[0][0] == nil {
		return news{}, errNewEpoch
	}
	first := rows[0]
	found.snapshot = string(first[1])
	found.Round, err = strconv.ParseInt(string(first[0]), 10, 64)
	var pairs [][2]string
	if err == nil && first[2] != nil {
		err = json.Unmarshal(first[2], &pairs)
	}
	if len(rows) == maxNews || len(pairs) == maxNews {
		found.changed = []tenantKind{{}}
		return found, err
	}
	for _, pair := range pairs {
		found.changed = append(found.changed, tenantKind{pair[0], pair[1]})
	}
	for _, row := range rows[1:] {
		found.changed = append(found.changed, changesOf(string(row[3]), row[4:], triggers)...)
	}
	return found, err
}

// changesOf returns what a row of the outbox may have changed. Its source is as in the function
// concerns of sql/items.sql. Its sides are the old and the new values, as JSON or nil.
func changesOf(source string, sides [][]byte, triggers []trigger) (all []tenantKind) {
	id, spared, _ := strings.Cut(source, " ")
	isKnown := false
	for _, t := range triggers {
		if t.ID != id {
			continue
		}
		isKnown = true
		if slices.Contains(strings.Fields(spared), t.Kind) {
			continue
		}
		for _, tenant := range t.tenantsIn(sides) {
			all = append(all, tenantKind{tenant, t.Kind})
		}
	}
	if !isKnown {
		return []tenantKind{{}}
	}
	return all
}

// tenantsIn returns the empty name unless the tenant is a plain column. Only a round looks it up.
func (t *trigger) tenantsIn(sides [][]byte) (tenants []string) {
	for _, side := range sides {
		if side == nil {
			continue
		}
		var values []string
		err := json.Unmarshal(side, &values)
		if err != nil || t.TenantAt < 1 || t.TenantAt > len(values) {
			return []string{""}
		}
		tenants = append(tenants, strings.TrimRight(values[t.TenantAt-1], " ")) // char(n) pads
	}
	if len(tenants) == 0 {
		return []string{""}
	}
	return tenants
}

// newsOfFormat3 has only the changes that concern a peek's callers, so the cursor stays.
func (d database) newsOfFormat3(ctx context.Context, p *peek, since cursor) (news, error) {
	tenants := sqltext.Array(slices.Collect(maps.Keys(p.tenants)))
	kinds := sqltext.Array(slices.Collect(maps.Keys(p.kinds)))
	sql := fmt.Sprintf("select tenant, kind from %s.peek(%s, %d, %s, %s)", d.schema,
		sqltext.Literal(since.Epoch), since.Round, tenants, kinds)
	rows, err := d.ask(ctx, question{plain: sql})
	found := news{cursor: since}
	for _, row := range rows {
		found.changed = append(found.changed, tenantKind{string(row[0]), string(row[1])})
	}
	return found, err
}
