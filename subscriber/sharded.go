package subscriber

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// On a sharded bus, an event stays within the shard that has its tenant's hash slot. Each
// connection of a subscriber carries a fixed range of slots, and subscribes at the masters of that
// range.

// slotCount is the number of hash slots of a cluster.
const slotCount = 16384

// slotOf returns the slot of a hash tag, by CRC-16/XMODEM.
func slotOf(tag string) int {
	var crc uint16
	for i := range len(tag) {
		crc ^= uint16(tag[i]) << 8
		for range 8 {
			crc = crc<<1 ^ crc>>15*0x1021
		}
	}
	return int(crc % slotCount)
}

const tagStart = ":{"

// tagOf returns a suffix that puts a channel into a slot. All nodes find the same one.
func tagOf(slot int) string {
	for n := 0; ; n++ {
		if tag := strconv.Itoa(n); slotOf(tag) == slot {
			return tagStart + tag + "}"
		}
	}
}

func (c Config) publishCommand() string {
	if c.Sharded {
		return "SPUBLISH"
	}
	return "PUBLISH"
}

// slotRange has the slots from first to last, with both.
type slotRange struct{ first, last int }

func (r slotRange) overlaps(other slotRange) bool {
	return r.first <= other.last && other.first <= r.last
}

// connOf returns the connection that carries a slot.
func connOf(slot, connections int) int { return slot * connections / slotCount }

// rangeOf is the inverse of connOf.
func rangeOf(conn, connections int) slotRange {
	first := func(conn int) int { return (conn*slotCount + connections - 1) / connections }
	return slotRange{first(conn), first(conn+1) - 1}
}

// parseSlots parses the end of a line of CLUSTER NODES. It skips migrations, which stand in
// brackets: the old master keeps the channels until the slot has moved.
func parseSlots(words []string) (slots []slotRange, ok bool) {
	for _, word := range words {
		if strings.HasPrefix(word, "[") {
			continue
		}
		from, to, _ := strings.Cut(word, "-")
		first, firstErr := strconv.Atoi(from)
		last, lastErr := strconv.Atoi(cmp.Or(to, from))
		if firstErr != nil || lastErr != nil || first > last || last >= slotCount {
			return nil, false
		}
		slots = append(slots, slotRange{first, last})
	}
	return slots, true
}

// claim is a range of slots with its master.
type claim struct {
	slotRange

	master *member
}

// claims returns the parts of a range in their order, or an error unless each slot has exactly one
// master.
func (t *topology) claims(r slotRange) ([]claim, error) {
	var all []claim
	for _, m := range t.members {
		for _, s := range m.slots {
			if s.overlaps(r) && !m.isGone() {
				all = append(all, claim{slotRange{max(s.first, r.first), min(s.last, r.last)}, m})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b claim) int { return cmp.Compare(a.first, b.first) })
	next := r.first
	for i, c := range all {
		if c.first < next {
			return nil, topologyError("slot %d has two masters: %s and %s", c.first, all[i-1].master.addr,
				c.master.addr)
		}
		if c.first > next {
			return nil, t.uncoveredError(next, c.first-1)
		}
		next = c.last + 1
	}
	if next <= r.last {
		return nil, t.uncoveredError(next, r.last)
	}
	return all, nil
}

// uncoveredError reports slots that no master claims.
func (t *topology) uncoveredError(first, last int) error {
	reason := "start their master, or assign them to another"
	for _, m := range t.members {
		if m.view == nil || m.masterID != "" {
			continue
		}
		for id, n := range m.view.nodes {
			if to := t.member(id); to != nil && to.view != nil && n.has(first) {
				reason = fmt.Sprintf("%s answers MOVED to %s, which does not have them; if that lasts, run "+
					"redis-cli --cluster fix", m.addr, n.addr)
			}
		}
	}
	return topologyError("slots %d to %d are not covered; %s", first, last, reason)
}

func (n clusterNode) has(slot int) bool {
	return slices.ContainsFunc(n.slots, slotRange{slot, slot}.overlaps)
}

// planShards returns the plan for a range of slots. The first group has the first slot.
func (t *topology) planShards(r slotRange) (p plan, err error) {
	claims, err := t.claims(r)
	for _, c := range claims {
		i := slices.IndexFunc(p.groups, func(g group) bool { return g.receiver == c.master })
		if i < 0 {
			i, p.groups = len(p.groups), append(p.groups, group{receiver: c.master})
		}
		p.groups[i].slots = append(p.groups[i].slots, c.slotRange)
	}
	for i, g := range p.groups {
		for _, m := range t.members {
			if m == g.receiver || m.replicates(g) {
				p.groups[i].senders = append(p.groups[i].senders, m)
			}
		}
	}
	return p, err
}

// replicates reports whether a server is a replica that accepts SPUBLISH for slots of a group. It
// goes by its own view, in which the slots may still belong to a former master.
func (m *member) replicates(g group) bool {
	if m.masterID == g.receiver.id {
		return !m.isGone()
	}
	return m.view != nil && slices.ContainsFunc(m.view.nodes[m.masterID].slots,
		func(s slotRange) bool { return slices.ContainsFunc(g.slots, s.overlaps) })
}

// checkMajority returns an error unless most masters have answered. The others could have given a
// slot to another server.
func (t *topology) checkMajority() error {
	var errs []error
	masters := 0
	for _, m := range t.members {
		if len(m.slots) > 0 {
			if masters++; m.view == nil {
				errs = append(errs, m.err)
			}
		}
	}
	if errs == nil || 2*len(errs) < masters {
		return nil
	}
	return fmt.Errorf("no majority: %d of %d masters of the cluster answer: %w", masters-len(errs),
		masters, summarize(errs))
}

// masterOf is the [route] of a sharded bus. Of two masters, the one with the higher epoch will keep
// the slot.
func (t *topology) masterOf(slot int) (string, error) {
	var master *member
	for _, m := range t.members {
		if m.has(slot) && (master == nil || m.epoch > master.epoch) {
			master = m
		}
	}
	switch {
	case master == nil:
		return "", t.uncoveredError(slot, slot)
	case master.view == nil:
		return "", master.err
	}
	return master.view.addr, nil
}

// explainRedirect explains the error of a server that refuses a slot, and returns others as they
// are. Nothing follows a MOVED, so that servers that name each other cause no loop.
func explainRedirect(addr string, err error) error {
	if _, moved := redis.IsMovedError(err); moved || redis.IsClusterDownError(err) {
		return topologyError("%s listed the slot for its shard, but answers %w; if that lasts, run "+
			"redis-cli --cluster check", addr, err)
	}
	return err
}
