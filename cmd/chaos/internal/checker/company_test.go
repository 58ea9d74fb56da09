package checker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// company is a story with one item for each input of Ann's decision.
type company struct {
	*story

	stock map[fact][]history.Commit // amounts are numbers, so the low ones are drafted first
}

// The items of a company, and their entries.
const (
	annsUser = iota
	annsRole
	annsPlan
	annsPrice
	annsBalance
)

// fact is a state of one item.
type fact int

const (
	hasRole fact = iota
	lacksRole
	suspended
	rolePermits
	roleForbids
	planPermits
	planForbids
	lowPrice
	highPrice // above a modest balance
	free
	modestBalance
	toppedUp // above each earlier price
)

// found begins a story in which Ann is allowed, except for the given facts. They are a minute old.
func found(t *testing.T, facts []fact, steps func(c *company)) {
	synctest.Test(t, func(t *testing.T) {
		log := history.NewLog([]history.Kind{{Critical: true, TTL: time.Hour, MaxStale: time.Minute}})
		for range annsBalance + 1 {
			log.Add(&history.Item{Tenant: "acme"}, history.Entry{})
		}
		promise := checker.Promise{Bound: bound, MaxLag: maxLag, Whole: true}
		c := &company{
			story: &story{t: t, Log: log, checker: checker.New(log, promise)},
			stock: make(map[fact][]history.Commit),
		}
		for len(c.stock[lowPrice]) < 3 {
			c.stock[lowPrice] = append(c.stock[lowPrice], c.Draft(annsPrice, 0, false))
		}
		for len(c.stock[modestBalance]) < 3 {
			if draft := c.Draft(annsBalance, 0, false); !draft.Unlimited() {
				c.stock[modestBalance] = append(c.stock[modestBalance], draft)
			}
		}
		c.announce(c.transact(hasRole, rolePermits, planPermits, lowPrice, modestBalance)...)
		time.Sleep(time.Minute)
		c.announce(c.transact(facts...)...)
		c.verdict("the first read", c.value(c.Items[annsUser].Current().Number), "")
		time.Sleep(time.Minute)
		steps(c)
	})
}

// draft returns the next version of the item that a fact is about.
func (c *company) draft(f fact) (next history.Change) {
	next.Item = []int{
		annsUser, annsUser, annsUser, annsRole, annsRole, annsPlan, annsPlan,
		annsPrice, annsPrice, annsPrice, annsBalance, annsBalance,
	}[f]
	means := func(d history.Commit) bool {
		if next.Item == annsUser {
			return d.Active() == (f != suspended) && d.HasRole() == (f != lacksRole)
		}
		return d.Permits() == (f != roleForbids && f != planForbids)
	}
	if stock := c.stock[f]; stock != nil {
		next.Commit = stock[0]
		c.stock[f] = stock[1:]
	} else {
		for next.Number == 0 || !means(next.Commit) {
			next.Commit = c.Draft(next.Item, 0, f == free)
		}
	}
	c.Items[next.Item].View(func(commits []history.Commit, _ []history.Event) {
		next.Version = 1
		if len(commits) > 0 {
			next.Version += commits[len(commits)-1].Version
		}
	})
	return next
}

// transact commits facts together at an HTTP service, and publishes nothing.
func (c *company) transact(facts ...fact) []history.Change {
	return c.transactLate(history.Delays{}, facts...)
}

func (c *company) transactLate(d history.Delays, facts ...fact) []history.Change {
	time.Sleep(instant)
	var drafts []history.Change
	for _, f := range facts {
		drafts = append(drafts, c.draft(f))
	}
	return c.CommitTogether(drafts, d)
}

// beginCommit sends COMMIT for some facts to PostgreSQL.
func (c *company) beginCommit(facts ...fact) (answered func()) {
	time.Sleep(instant)
	drafts := make(map[int]history.Commit)
	for _, f := range facts {
		next := c.draft(f)
		drafts[next.Item] = next.Commit
	}
	return c.Committing(drafts)
}

// announce publishes events with values and versions, which Redis acknowledges at once.
func (c *company) announce(changes ...history.Change) {
	for _, change := range changes {
		c.publish(change, true)
	}
}

func (c *company) publish(change history.Change, versioned bool) {
	time.Sleep(instant)
	e := history.Event{
		Commit: change.Index, First: c.Now(), Acked: c.Now(), Sets: true, Versioned: versioned,
	}
	c.PublishStarted(change.Item, e)
	c.PublishAcked(change.Item, e)
}

// rollBack publishes a fact, and never commits it.
func (c *company) rollBack(f fact) history.Change {
	change, _ := c.RollBack(c.draft(f))
	c.announce(change)
	return change
}

// answer returns a decision under the preset saas. It shows the amounts of the given changes, or
// else the present ones. Without a reason, it is a yes.
func (c *company) answer(state history.State, shown []history.Change,
	reasons ...string) history.Read {
	d := &history.Decision{
		Role: annsRole, Plan: annsPlan, Cost: annsPrice, Balance: annsBalance, SaaS: true,
		Allowed: len(reasons) == 0, Reasons: reasons,
	}
	amount := func(item int) uint32 {
		commit := c.Items[item].Current()
		for _, change := range shown {
			if change.Item == item {
				commit = change.Commit
			}
		}
		if commit.Absent {
			return 0
		}
		return commit.Number
	}
	d.CostNumber, d.BalanceNumber = amount(annsPrice), amount(annsBalance)
	r := c.value(0)
	r.Entry, r.State, r.Decision = annsUser, state, c.AddDecision(d)
	return r
}

func (c *company) yes(state history.State, shown ...history.Change) history.Read {
	return c.answer(state, shown)
}

func (c *company) present(item int) history.Change {
	return history.Change{Item: item, Commit: c.Items[item].Current()}
}
