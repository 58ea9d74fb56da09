package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/shard"
)

const (
	// askTimeout bounds the questions to one member.
	askTimeout = 2 * time.Second
	// undefinedKind is the definition_hash of a kind that a member lacks.
	undefinedKind = 1
)

// awaitReadable waits while a query has a wrong label, and while this node cannot read a kind that
// a ready member can. A replica has nobody to ask, and waits for all its queries. So a rolling
// restart with a mistake stops at its first node. It returns false if ctx ends first.
func (n *Node) awaitReadable(ctx context.Context) bool {
	if n.settings.Load().cfg.IsDev {
		return true
	}
	if n.database != nil {
		poll(ctx, statusInterval, n.databaseIsWarm.Load) // that tests the labels
	}
	defer n.unreadable.set()
	service := &originCheck{origin: n.origin, member: n.member, log: n.log}
	plans := &planCheck{origin: n.origin, member: n.member, log: n.log}
	check := func(ctx context.Context) error {
		if err := n.compareQueries(ctx); err != nil {
			return err
		}
		s := n.settings.Load()
		if err := service.run(ctx, s); err != nil {
			return err
		}
		originWorks := len(service.passed) > 0
		return plans.run(ctx, s, originWorks)
	}
	if n.member == nil {
		if n.database == nil {
			return true
		}
		n.changes.AwaitFirstAttempt(ctx) // without a proof, it could confirm no denial
		check = n.tryAllQueries
	}
	var logged string
	return poll(ctx, pollInterval, func() bool {
		err := check(ctx)
		if err == nil {
			err = n.mislabeled()
		}
		if ctx.Err() != nil {
			return false
		}
		if err == nil {
			return true
		}
		if text := stableText(err); text != logged {
			logged = text
			n.log.Error("not ready until this node can read its kinds", "error", err)
		}
		n.unreadable.set(err.Error())
		return false
	})
}

// mislabeled returns the failure of a kind in force whose query has a wrong label, or nil.
func (n *Node) mislabeled() error {
	if n.database == nil {
		return nil
	}
	return n.database.Mislabeled(n.settings.Load().kinds)
}

// tryAllQueries returns the failure of the first kind that this node cannot read, or nil.
func (n *Node) tryAllQueries(ctx context.Context) error {
	s := n.settings.Load()
	for _, k := range s.kinds.Kinds() {
		if k.Query() == "" {
			continue
		}
		err := n.database.Try(ctx, k, nil, s.cfg.Origin.Timeout)
		if errors.Is(err, postgres.ErrNoUsableItem) && !slices.Contains(kinds.Inputs(), k.Name()) {
			continue // bad rows that no decision reads must not prevent a restart
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// compareQueries returns why this node would read less from the database than a ready member, or
// nil.
func (n *Node) compareQueries(ctx context.Context) error {
	if len(n.member.readyOthers()) == 0 {
		return nil
	}
	s := n.settings.Load()
	var failure error
	for _, k := range s.kinds.Kinds() {
		if k.Query() == "" {
			continue
		}
		if !errors.Is(failure, origin.ErrNoConnection) { // that one holds for all kinds
			failure = n.database.Try(ctx, k, nil, s.cfg.Origin.Timeout)
		}
		if failure == nil {
			continue
		}
		for _, other := range n.member.readyOthers() {
			switch can, err := n.canRead(ctx, other, k, failure); {
			case err != nil: // the gossip soon removes a dead member
				return fmt.Errorf("this node cannot read kind %s, and node %s may, but has not said "+
					"so: %w: %w", k.Name(), other.Name, err, failure)
			case can:
				return cannotRead(k, other, failure)
			}
		}
	}
	return nil
}

// cannotRead explains that a kind fails on this node, and not on a member. The advice precedes the
// details, so that everybody gets it.
func cannotRead(k *kinds.Kind, other shard.Peer, failure error) error {
	return fmt.Errorf("this node cannot read kind %s, but node %s can; compare origin.* and the kind "+
		"with that node's, and if its origin is the wrong one, change cluster.label here: %w",
		k.Name(), other.Name, failure)
}

// canRead reports whether a member can read a kind that fails on this node. An error means that
// this is unknown.
func (n *Node) canRead(ctx context.Context, other shard.Peer, k *kinds.Kind,
	failure error) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	definition, err := n.member.definitionAt(ctx, other, k.Name())
	isKnown := err == nil
	if isKnown && definition == undefinedKind {
		return false, nil
	}
	isAlike := isKnown && definition == k.Cache().Definition
	if isAlike && errors.Is(failure, postgres.ErrNoUsableItem) {
		return false, nil // it has the same rows, which its probes do not read
	}
	req := &tenantryv1.GetNodeRequest{WithDetails: true}
	state, err := n.member.peers.Cluster(other).GetNode(ctx, req)
	if err != nil {
		return false, err
	}
	if !postgres.ReportsFailure(state.GetDegraded(), k.Name()) {
		return true, nil
	}
	// Another failure than this node's may have ended since the member's last probe.
	isShared := slices.Contains(state.GetDegraded(), failure.Error())
	if !isShared && time.Since(n.started) < probeInterval {
		return false, errors.New("waiting for its next probe")
	}
	return false, nil
}

// readyOthers returns the ready members. Call it only while this node is none of them.
func (m *member) readyOthers() []shard.Peer {
	return slices.DeleteFunc(m.Alive(), func(p shard.Peer) bool { return !p.Ready })
}
