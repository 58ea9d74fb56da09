package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/subscriber"
)

// replay applies the rounds up to last that the node has not applied yet. It trusts nothing in
// Redis. A poll and a proof may both apply a round, which costs only reads.
func (f *Follower) replay(ctx context.Context, last position) error {
	from := f.applied.Load()
	if from.Epoch != last.Epoch {
		return errNewEpoch
	}
	if from.Round >= last.Round {
		return nil
	}
	var hasBegun, hasLostKeys bool
	apply := func(changes []change, hasKeys bool) {
		hasBegun = true
		hasLostKeys = hasLostKeys || !hasKeys
		f.applyAll(changes)
	}
	err := f.db.changedSince(ctx, *from, last.Round, f.relay.usable().format, apply)
	switch {
	case hasBegun && postgres.IsTimeout(err): // the next query would time out too
		apply([]change{{}}, false)
	case err != nil:
		return err
	}
	if hasLostKeys {
		f.metrics.doubts.WithLabelValues(causeRound).Inc()
	}
	f.metrics.replayed.Add(float64(last.Round - from.Round))
	f.applied.CompareAndSwap(from, &last)
	return nil
}

// applyOwn applies a round that a node without a bus has taken, after those that others took.
func (f *Follower) applyOwn(ctx context.Context, r *round) error {
	previous := position{r.Epoch, r.Round - 1}
	if err := f.replay(ctx, previous); err != nil {
		return err
	}
	f.applyAll(r.Changes)
	if from := f.applied.Load(); *from == previous {
		f.applied.CompareAndSwap(from, new(r.position))
	}
	return nil
}

// applyAll applies changes whose tenants have the database's spelling.
func (f *Follower) applyAll(changes []change) {
	for _, c := range changes {
		f.apply(cmp.Or(f.cfg.Tenants.Fold(c.Tenant), subscriber.RoundsTenant), c)
	}
}

// changedSince reports the changes of the rounds after one, at least up to another; see
// sql/replay.sql. Before format 4, no round keeps its keys.
func (d database) changedSince(ctx context.Context, since position, upTo int64, format int,
	report func(changes []change, hasKeys bool)) error {
	sql := fmt.Sprintf("select tenant, kind, changes from %[1]s.replay(%d, %d); select %[1]s.epoch()",
		d.schema, since.Round, upTo)
	if format < format4 {
		sql = fmt.Sprintf("select distinct tenant, kind, null from %[1]s.rounds where round > %d; "+
			"select %[1]s.progress() ->> 'epoch'", d.schema, since.Round)
	}
	var epoch string
	err := d.query(ctx, sql, func(row [][]byte) error {
		switch {
		case len(row) == 1:
			epoch = string(row[0])
		case row[2] == nil:
			report([]change{{Tenant: string(row[0]), Kind: string(row[1])}}, false)
		default:
			var changes []change
			if err := json.Unmarshal(row[2], &changes); err != nil {
				return err
			}
			report(changes, true)
		}
		return nil
	})
	if err == nil && epoch != since.Epoch {
		return errNewEpoch
	}
	return err
}
