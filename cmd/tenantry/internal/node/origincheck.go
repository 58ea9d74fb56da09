package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// memberPatience is how long a node waits for members that do not answer, or name no item.
const memberPatience = 15 * time.Second

// originCheck tests the HTTP origin of a starting node with items of the ready members, who are the
// witness of [compareWithWitness]. A failure lasts until this node reads an item. So an outage that
// begins later does not admit a node with a mistake.
type originCheck struct {
	origin *origin.Reader
	member *member
	log    *slog.Logger

	passed      []*kinds.Kind // a reload replaces them
	failed      *failedKind   // nil: none
	silentSince time.Time     // zero while the members answer
}

// failedKind is a kind that a member can read, and this node cannot.
type failedKind struct {
	kind  *kinds.Kind
	items []heldItem // the next one to try is the first
	err   error
}

// kindResult is the result of a kind's test. The zero value lets the node start.
type kindResult struct {
	hasPassed bool // this node has read an item
	failed    *failedKind
	silence   error // why the members have left the test open
}

// run makes one round. It returns why the node must wait, or nil.
func (c *originCheck) run(ctx context.Context, s *settings) error {
	others := c.member.readyOthers()
	if len(others) == 0 {
		return nil
	}
	isInForce := c.failed != nil && slices.Contains(s.kinds.Kinds(), c.failed.kind)
	if isInForce && c.stillFails(ctx, s) {
		return c.failed.err
	}
	c.failed = nil
	all := slices.DeleteFunc(slices.Clone(s.kinds.Kinds()), c.skips)
	if len(all) == 0 {
		return nil
	}

	holdings, err := c.member.survey(ctx, others)
	if err != nil {
		return c.awaitMembers(all, err)
	}
	results := make([]kindResult, len(all))
	var tests sync.WaitGroup
	for i, k := range all {
		tests.Go(func() { results[i] = c.testKind(ctx, s, k, holdings) })
	}
	tests.Wait()
	var silence error
	for i, r := range results {
		if r.hasPassed {
			c.passed = append(c.passed, all[i])
		}
		c.failed = cmp.Or(c.failed, r.failed)
		silence = cmp.Or(silence, r.silence)
	}
	if c.failed != nil {
		c.silentSince = time.Time{}
		return c.failed.err
	}
	return c.awaitMembers(all, silence)
}

// skips reports whether a kind needs no test. Members hold no items of an on-demand kind.
func (c *originCheck) skips(k *kinds.Kind) bool {
	return !isOfService(k) || slices.Contains(c.passed, k)
}

// awaitMembers makes the node wait for members that leave a test open, but not forever: nothing
// says that this node has a mistake, and the rollout may be the cure for theirs.
func (c *originCheck) awaitMembers(untested []*kinds.Kind, silence error) error {
	if silence == nil {
		c.silentSince = time.Time{}
		return nil
	}
	// Without the bus, members doubt their items, and this node could not start anyway.
	needsBus := slices.ContainsFunc(untested, func(k *kinds.Kind) bool { return !k.Cache().Relayed })
	if c.silentSince.IsZero() || needsBus && !c.member.shard.BusLive() {
		c.silentSince = time.Now()
	}
	if time.Since(c.silentSince) >= memberPatience {
		return nil
	}
	return fmt.Errorf("this node has not tested its origin yet: %w", silence)
}

// testKind tests a kind with up to [maxItems] items.
func (c *originCheck) testKind(ctx context.Context, s *settings, k *kinds.Kind,
	holdings []holding) kindResult {
	items, err := c.member.pickItems(ctx, k, holdings)
	if len(items) == 0 {
		return kindResult{silence: err}
	}
	e := compareWithWitness(items, func(item heldItem) error { return c.read(ctx, k, item) },
		func() (*heldItem, error) { return c.member.findAny(ctx, items, s.cfg.Origin.Timeout) })
	if e.found == nil {
		return kindResult{hasPassed: e.failure == nil, silence: e.silence}
	}
	c.log.Warn("a member finds an item that this node cannot read", "node", e.found.member.Name,
		"tenant", e.found.tenant, "kind", k.Name(), "key", e.found.key, "error", e.failure)
	return kindResult{failed: &failedKind{k, items, cannotRead(k, e.found.member, e.failure)}}
}

// stillFails tries the next item of the failed kind. It costs the origin one or two reads.
func (c *originCheck) stillFails(ctx context.Context, s *settings) bool {
	f := c.failed
	item := f.items[0]
	f.items = append(f.items[1:], item)
	failure := c.read(ctx, f.kind, item)
	if failure == nil {
		c.passed = append(c.passed, f.kind)
		return false
	}
	if !errors.Is(failure, cache.ErrAbsent) {
		return true
	}
	there, _ := c.member.readThere(ctx, item, s.cfg.Origin.Timeout) // silence changes nothing
	return there != deleted
}

// read returns why this node cannot read an item, or nil.
func (c *originCheck) read(ctx context.Context, k *kinds.Kind, item heldItem) error {
	_, err := c.origin.Get(ctx, item.tenant, k.Cache(), k.KeyCase().Fold(item.key), "")
	if errors.Is(err, origin.ErrNotServed) { // the kind has lost its paths on purpose
		return nil
	}
	return err
}
