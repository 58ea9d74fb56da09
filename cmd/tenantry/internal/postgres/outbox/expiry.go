package outbox

import (
	"context"
	"fmt"
	"time"
)

// The keys of a round may name a person whom the application has just erased, and dumps have them.
// So they stay only as long as a node that has missed the round is likely to need them.
const (
	keyLife = 55 * time.Second
	// expiryStep is the least time between two statements of a node.
	expiryStep = 5 * time.Second
)

// expiry knows the ages of rounds, which the database does not. An idle outbox costs no statement.
type expiry struct {
	seen []sighting // the oldest first
	done position   // the keys up to it are gone
}

// sighting says that a round had been taken at a time.
type sighting struct {
	position
	at time.Time
}

// due notes the last round, and returns the newest one whose keys should go now.
func (e *expiry) due(last position, now time.Time) (_ position, isDue bool) {
	newest := sighting{position: e.done}
	if len(e.seen) > 0 {
		newest = e.seen[len(e.seen)-1]
	}
	if last != newest.position && now.Sub(newest.at) >= expiryStep {
		e.seen = append(e.seen, sighting{last, now})
	}
	isOld := func(i int) bool { return i < len(e.seen) && now.Sub(e.seen[i].at) >= keyLife }
	for isOld(1) {
		e.seen = e.seen[1:]
	}
	if !isOld(0) {
		return position{}, false
	}
	return e.seen[0].position, true
}

// forget notes that the keys of the due round are gone.
func (e *expiry) forget() {
	e.done = e.seen[0].position
	e.seen = e.seen[1:]
}

// expireKeys deletes the keys of old rounds. After a failure, the next call tries again.
func (p *prover) expireKeys(ctx context.Context, now time.Time) {
	if p.relay.usable().format < format4 {
		return
	}
	old, isDue := p.expiry.due(*p.applied.Load(), now)
	if !isDue {
		return
	}
	after := int64(-1)
	if p.expiry.done.Epoch == old.Epoch {
		after = p.expiry.done.Round // spares the dead rows that a long snapshot keeps
	}
	// A row without keys keeps the total rising, or each round would pass those dead rows too.
	const expire = `do $$ begin
		if exists (select from tenantry_outbox.kept where round > %[1]d and round <= %[2]d) then
			perform tenantry_outbox.take_turn();
			with gone as (
				delete from tenantry_outbox.kept where round > %[1]d and round <= %[2]d returning total)
			insert into tenantry_outbox.kept (total) select max(total) from gone having count(*) > 0;
		end if;
	end $$`
	err := p.db.query(ctx, fmt.Sprintf(inSchema(p.db.schema, expire), after, old.Round), nil)
	if err != nil {
		p.cfg.Logger.Debug("cannot delete the keys of old rounds", "error", err)
		return
	}
	p.expiry.forget()
}
