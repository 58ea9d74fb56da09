package engine

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// This file explains a wrong decision with the states of the origin.

// inputLines returns the commits and events of a decision's inputs since a time, and the last
// event of each. It goes on beyond the answer, because an event may be on its way.
func (r *summary) inputLines(q *history.Read, begin history.Time) (lines []line) {
	for _, item := range r.Log.InputsOf(q) {
		item.View(func(commits []history.Commit, events []history.Event) {
			since := begin
			for _, e := range events {
				if e.First <= q.Sent {
					since = min(begin, e.First)
				}
			}
			for _, l := range itemLines(commits, events, since, q.Done+history.ShortLag(r.Bound)) {
				lines = append(lines, line{l.at, item.Name + ": " + l.text})
			}
		})
	}
	return lines
}

// describeStates lists the states that a decision's inputs had together, from one bound before the
// request to the answer.
func (r *summary) describeStates(q *history.Read) string {
	d, from := r.Log.DecisionOf(q), q.Sent-r.Bound
	var inputs [][]history.Commit // in the order of InputsOf
	times := []history.Time{max(from, 0)}
	for _, item := range r.Log.InputsOf(q) {
		item.View(func(commits []history.Commit, _ []history.Event) {
			var made []history.Commit
			for i, c := range commits {
				if c.RolledBack || (i > 0 && commits[i-1].RolledBack) || c.Since() > q.Done {
					continue
				}
				made = append(made, c)
				if c.At > from && i > 0 {
					times = append(times, c.At)
				}
			}
			inputs = append(inputs, made)
		})
	}
	slices.Sort(times)

	var b strings.Builder
	b.WriteString("  the states of the origin, from one bound before the request to the answer:\n")
	for _, at := range slices.Compact(times) {
		state := make([]history.Commit, len(inputs))
		for i, commits := range inputs {
			for k, c := range commits {
				if k == 0 || c.At <= at {
					state[i] = c
				}
			}
		}
		fmt.Fprintf(&b, "%9.3f s  %s\n", at.Seconds(), describeState(d, state))
	}
	return b.String()
}

// describeState describes a commit of each input, in the order of [history.Log.InputsOf]. Capitals
// mark what denies.
func describeState(d *history.Decision, state []history.Commit) string {
	user, role, price, balance := state[0], state[1], state[2], state[3]
	choose := func(ok bool, yes, no string) string {
		if ok {
			return yes
		}
		return no
	}
	describe := func(name string, c history.Commit, text string) string {
		if c.Absent {
			return "NO " + strings.ToUpper(name)
		}
		return fmt.Sprintf("%s #%d %s", name, c.Number, text)
	}
	permits := func(c history.Commit) string {
		return choose(c.Permits(), "permits", "DOES NOT PERMIT")
	}
	parts := []string{
		describe("user", user, choose(user.Active(), "is active", "IS SUSPENDED")+
			choose(user.HasRole(), " and has the role", " and LACKS THE ROLE")),
		describe("role", role, permits(role)),
	}
	if d.SaaS {
		plan := state[4]
		parts = append(parts, describe("plan", plan, permits(plan)))
	}
	switch {
	case d.SkipCredits:
	case price.Absent:
		parts = append(parts, choose(d.SaaS, "it is free", "NO PRICE"))
	default:
		covers := choose(d.Covers(balance, price.Number), "covers", "DOES NOT COVER")
		text := fmt.Sprintf("%s price #%d", covers, price.Number)
		parts = append(parts, describe("balance", balance, text))
	}
	return strings.Join(parts, "; ")
}
