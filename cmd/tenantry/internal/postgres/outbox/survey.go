package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// survey is the answer to the questions of a proof; see sql/status.sql. The database leaves out the
// members that cannot have changed since the last one.
type survey struct {
	Clock int64  `json:"clock"` // microseconds since 1970
	Calm  string `json:"calm"`

	Moment     string          `json:"moment"`
	Status     json.RawMessage `json:"status"`
	Catalog    string          `json:"catalog"`
	IsOutdated bool            `json:"outdated"`
}

// survey returns the status. From format 4 on, it also returns the database's clock and the calm.
func (p *prover) survey(ctx context.Context) (s status, clock look, err error) {
	format := p.relay.usable().format
	if format < format4 {
		s, err = p.db.status(ctx, p.catalog.footprints, format)
		return s, look{}, err
	}
	sent := time.Now()
	now, err := p.db.survey(ctx, p.catalog.footprints, p.lastSurvey)
	if postgres.IsUndefinedFunction(err) { // an older migration has run
		s, err = p.db.status(ctx, p.catalog.footprints, 0)
		return s, look{}, err
	}
	if err != nil {
		return status{}, look{}, err
	}
	if !now.IsOutdated {
		p.lastSurvey = now
	}
	s.isOutdated = now.IsOutdated
	err = s.decode(now.Status)
	clock = look{At: time.UnixMicro(now.Clock), Calm: now.Calm, sent: sent, received: time.Now()}
	return s, clock, err
}

// survey needs a last one without an outdated footprint, or the zero value.
func (d database) survey(ctx context.Context, known footprints, last survey) (survey, error) {
	sql := fmt.Sprintf("select %s.survey(%s, %s, %s)", d.schema, known.literal(),
		sqltext.Literal(last.Moment), sqltext.Literal(last.Catalog))
	var now survey
	err := d.query(ctx, sql, func(row [][]byte) error { return json.Unmarshal(row[0], &now) })
	if now.Catalog == "" { // the same moment
		now.Moment = last.Moment
		now.Status = last.Status
		now.Catalog = last.Catalog
	}
	return now, err
}
