package checker_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

const fresh, unconfirmed = history.Fresh, history.Provisional

func TestCommitThatWidensAndNarrowsGivesNoYes(t *testing.T) {
	for name, test := range map[string]struct{ before, widens, narrows fact }{
		"a role gains a permission, and loses its holder": {roleForbids, rolePermits, lacksRole},
		"a user gets a role that loses its permission":    {lacksRole, hasRole, roleForbids},
		"the price falls, and the permission goes":        {highPrice, lowPrice, roleForbids},
		"the price is deleted, and the user is suspended": {highPrice, free, suspended},
		"the plan widens, and the role narrows":           {planForbids, planPermits, roleForbids},
		"the role widens, and the plan narrows":           {roleForbids, rolePermits, planForbids},
	} {
		t.Run(name+" at an HTTP service", func(t *testing.T) {
			found(t, []fact{test.before}, func(c *company) {
				c.announce(c.transact(test.widens, test.narrows)...)
				c.verdict("FRESH", c.yes(fresh), checker.RuleTorn)
				c.verdict("PROVISIONAL", c.yes(unconfirmed), "")
				c.verdict("STALE", c.yes(history.Stale), "")
				c.checker.Whole = false
				c.verdict("beside 0.8.0", c.yes(fresh), "")
			})
		})
		t.Run(name+" in PostgreSQL", func(t *testing.T) {
			found(t, []fact{test.before}, func(c *company) {
				answered := c.beginCommit(test.widens, test.narrows)
				time.Sleep(time.Second)
				answered()
				c.verdict("FRESH", c.yes(fresh), checker.RuleTorn)
			})
		})
	}
}

func TestOldPriceDoesNotHoldWithANewPermission(t *testing.T) {
	found(t, []fact{roleForbids}, func(c *company) {
		old := c.present(annsPrice)
		c.announce(c.transact(rolePermits, highPrice)...)
		r := c.yes(fresh, old)
		c.verdict("with credits", r, checker.RuleTorn)
		c.DecisionOf(&r).SkipCredits = true
		c.verdict("without credits", r, "")
	})
}

func TestOrderOfTwoCommitsDecides(t *testing.T) {
	t.Run("the user leaves, and then the role widens", func(t *testing.T) {
		found(t, []fact{roleForbids}, func(c *company) {
			c.announce(c.transact(lacksRole)...)
			time.Sleep(3 * time.Second)
			c.announce(c.transact(rolePermits)...)
			c.verdict("a yes", c.yes(fresh), checker.RuleTorn)
		})
	})
	t.Run("the role widens, and then the user leaves", func(t *testing.T) {
		found(t, []fact{roleForbids}, func(c *company) {
			c.announce(c.transact(rolePermits)...)
			left := c.transact(lacksRole)
			time.Sleep(time.Second)
			c.announce(left...)
			time.Sleep(bound)
			c.verdict("one bound after the event", c.yes(fresh), "")
			time.Sleep(instant)
			c.verdict("later", c.yes(fresh), checker.RuleFresh)
		})
	})
	t.Run("two COMMITs overlap, so their order is unknown", func(t *testing.T) {
		found(t, []fact{roleForbids}, func(c *company) {
			left := c.beginCommit(lacksRole)
			c.beginCommit(rolePermits)()
			left()
			c.verdict("a yes", c.yes(fresh), "")
		})
	})
}

func TestBalanceIsOutsideOfTheInstant(t *testing.T) {
	found(t, []fact{highPrice}, func(c *company) {
		c.announce(c.transact(toppedUp, roleForbids)...)
		c.verdict("the new balance with the old role", c.yes(fresh), "")
	})
}

func TestPublisherHasTwoSecondsForACommit(t *testing.T) {
	for spread, want := range map[time.Duration]checker.Rule{
		2*time.Second - time.Millisecond: checker.RuleTorn, 2*time.Second + time.Millisecond: "",
	} {
		found(t, []fact{roleForbids}, func(c *company) {
			made := c.transact(rolePermits, lacksRole)
			c.announce(made[0])
			r := c.yes(fresh)
			time.Sleep(spread)
			c.announce(made[1])
			c.verdict("the user's event is "+spread.String()+" late", r, want)
		})
	}
}

func TestFirstReadBeforeTheFirstEventMayTear(t *testing.T) {
	t.Run("the role is read before any event", func(t *testing.T) {
		found(t, []fact{roleForbids}, func(c *company) {
			made := c.transact(rolePermits, lacksRole)
			c.Items[annsRole].ShowFirst(c.Now())
			c.announce(made...)
			c.verdict("a yes", c.yes(fresh), "")
		})
	})
	t.Run("it is read after the event of another item", func(t *testing.T) {
		found(t, []fact{roleForbids}, func(c *company) {
			made := c.transact(planPermits, rolePermits, lacksRole)
			c.announce(made[0])
			time.Sleep(time.Millisecond)
			c.Items[annsRole].ShowFirst(c.Now())
			c.announce(made[1:]...)
			c.verdict("a yes", c.yes(fresh), checker.RuleTorn)
		})
	})
	t.Run("the user's change was announced before that read", func(t *testing.T) {
		found(t, []fact{roleForbids}, func(c *company) {
			c.announce(c.transact(lacksRole)...)
			made := c.transact(rolePermits)
			c.Items[annsRole].ShowFirst(c.Now())
			c.announce(made...)
			c.verdict("a yes", c.yes(fresh), checker.RuleTorn)
		})
	})
}

func TestLaggingReplicaMayTearWithoutVersions(t *testing.T) {
	for versioned, want := range map[bool]checker.Rule{false: "", true: checker.RuleTorn} {
		found(t, []fact{roleForbids}, func(c *company) {
			left := c.transactLate(history.Delays{Lag: time.Second}, lacksRole)
			c.publish(left[0], versioned)
			c.announce(c.transact(rolePermits)...)
			c.verdict("a yes", c.yes(fresh), want)
		})
	}
}

func TestCommitLongAfterItsEventMayTear(t *testing.T) {
	for excess, want := range map[time.Duration]checker.Rule{0: checker.RuleTorn, time.Second: ""} {
		found(t, []fact{roleForbids}, func(c *company) {
			open := c.checker.MaxLag + excess
			c.publish(c.transactLate(history.Delays{Transaction: open}, lacksRole)[0], false)
			time.Sleep(open + time.Second)
			c.announce(c.transact(rolePermits)...)
			c.verdict("a yes", c.yes(fresh), want)
		})
	}
}

// The permission exists only while the price is high. A node that has missed the price sees the
// same absence before and after it.
func TestChangeAndItsUndoMayPassUnseen(t *testing.T) {
	for before, want := range map[fact]checker.Rule{free: "", lowPrice: checker.RuleTorn} {
		found(t, []fact{before, roleForbids}, func(c *company) {
			c.announce(c.transact(highPrice, rolePermits)...)
			c.announce(c.transact(free, roleForbids)...)
			c.verdict("a yes", c.yes(fresh), want)
		})
	}
}

func TestRolledBackEventGivesNoYes(t *testing.T) {
	for name, test := range map[string]struct{ committed, published fact }{
		"a permission":    {roleForbids, rolePermits},
		"a status":        {suspended, hasRole},
		"a plan":          {planForbids, planPermits},
		"a lower price":   {highPrice, lowPrice},
		"a deleted price": {highPrice, free},
		"a top-up":        {highPrice, toppedUp},
	} {
		t.Run(name, func(t *testing.T) {
			found(t, []fact{test.committed}, func(c *company) {
				shown := c.rollBack(test.published)
				c.verdict("FRESH", c.yes(fresh, shown), checker.RuleEventOnly)
				c.verdict("PROVISIONAL", c.yes(unconfirmed, shown), checker.RuleEventOnly)
				c.Begin(history.Fault{Origin: true, Loses: true})
				c.checker.Grace, c.checker.MaxOutage = grace, maxOutage
				c.verdict("in an outage", c.yes(unconfirmed, shown), checker.RuleEventOnly)
			})
		})
	}
}

func TestRollbackTakesNothingElseAway(t *testing.T) {
	found(t, nil, func(c *company) {
		c.verdict("a yes that the committed price gives too", c.yes(fresh, c.rollBack(lowPrice)), "")
		read := c.value(c.rollBack(rolePermits).Number)
		read.Entry, read.Source = annsRole, history.SourceEvent
		c.verdict("a plain read of the event's value", read, "")
		time.Sleep(time.Minute)
		c.verdict("a yes long after it", c.yes(fresh), "")
	})
}

func TestReplayedEventGivesNoYes(t *testing.T) {
	for name, test := range map[string]struct{ before, granted, revoked fact }{
		"a status": {suspended, hasRole, suspended},
		"a price":  {highPrice, lowPrice, highPrice},
		"a top-up": {highPrice, toppedUp, modestBalance},
	} {
		t.Run(name, func(t *testing.T) {
			found(t, []fact{test.before}, func(c *company) {
				old := c.transact(test.granted)[0]
				c.announce(old)
				c.announce(c.transact(test.revoked)...)
				c.verdict("within the bound", c.yes(unconfirmed, old), "")
				time.Sleep(time.Minute)
				c.publish(old, false)
				c.verdict("after the replay", c.yes(unconfirmed, old), checker.RuleEventOnly)
				c.Begin(history.Fault{Origin: true})
				c.checker.Grace = grace
				c.verdict("in a grace period", c.yes(unconfirmed, old), checker.RuleEventOnly)
			})
		})
	}
}

func TestEarlyEventGivesNoYesBeforeItsCommit(t *testing.T) {
	found(t, []fact{roleForbids}, func(c *company) {
		c.announce(c.transactLate(history.Delays{Transaction: time.Second}, rolePermits)...)
		c.verdict("in the transaction", c.yes(unconfirmed), checker.RuleEventOnly)
		time.Sleep(time.Second)
		c.verdict("after it", c.yes(fresh), "")
	})
}

func TestGrantIsNotDeniedBeyondTheBound(t *testing.T) {
	const reason = "operation_not_permitted"
	found(t, []fact{roleForbids}, func(c *company) {
		c.rollBack(rolePermits) // the first attempt
		c.announce(c.transact(rolePermits)...)
		time.Sleep(bound)
		c.verdict("at the bound", c.answer(fresh, nil, reason), "")
		time.Sleep(instant)
		c.verdict("a FRESH no", c.answer(fresh, nil, reason), checker.RuleFresh)
		c.verdict("a PROVISIONAL no", c.answer(unconfirmed, nil, reason), checker.RuleUnannounced)
	})
}

func TestRightThatBothStatesHave(t *testing.T) {
	for name, test := range map[string]struct {
		before, change []fact
		want           bool
	}{
		"both permit":     {nil, []fact{rolePermits, lowPrice}, true},
		"nothing changes": {nil, nil, false},
		"only the old":    {nil, []fact{rolePermits, highPrice}, false},
		"only the new":    {[]fact{roleForbids}, []fact{rolePermits}, false},
	} {
		found(t, test.before, func(c *company) {
			c.transact(test.change...)
			r := c.yes(fresh)
			if got := c.checker.IsKept(&r); got != test.want {
				t.Errorf("%s: IsKept is %t", name, got)
			}
		})
	}
}

func TestGrantMayBeDeniedOnlyWhileTheOriginFails(t *testing.T) {
	for fails, want := range map[bool]checker.Rule{true: "", false: checker.RuleKnownOld} {
		found(t, []fact{planForbids}, func(c *company) {
			if fails {
				c.Begin(history.Fault{Origin: true})
			}
			c.announce(c.transact(planPermits)...)
			time.Sleep(2 * bound)
			c.verdict("a no", c.answer(history.Stale, nil, "not_in_plan"), want)
		})
	}
}
