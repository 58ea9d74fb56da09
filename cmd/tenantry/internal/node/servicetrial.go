package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/shard"
)

// A start and a reload both put a kind in place of one that works, and both test it at the HTTP
// service first. A read that fails proves nothing by itself, because the item may be gone, or the
// service may be down. So they ask a witness: a ready member, or the kind in force.

// evidence is the result of [compareWithWitness].
type evidence struct {
	failure error     // nil: the kind has read an item
	found   *heldItem // that the witness reads, and the kind does not; nil: none
	silence error     // why the witness has not said whether it reads an item
}

// compareWithWitness tries a kind on some items, of which there must be one:
//
//  1. The kind cannot read the first item, or the origin says that it does not exist.
//  2. The witness finds one of the items at its origin.
//  3. The kind cannot read that item either, nor any other.
//
// One item is enough to pass, because a bad document costs only its own.
func compareWithWitness(items []heldItem, read func(heldItem) error,
	witness func() (*heldItem, error)) evidence {
	failure := read(items[0])
	if failure == nil {
		return evidence{}
	}
	found, silence := witness()
	if found == nil {
		return evidence{failure: failure, silence: silence}
	}
	failure = read(*found)
	isUsable := func(item heldItem) bool { return item != *found && read(item) == nil }
	if failure == nil || slices.ContainsFunc(items, isUsable) {
		return evidence{}
	}
	return evidence{failure: failure, found: found}
}

// isOfService reports whether nodes keep the entries of a kind, and read them over HTTP.
func isOfService(k *kinds.Kind) bool {
	return k.Query() == "" && !k.HasItems() && k.Cache().Class != cache.OnDemand
}

// changedPaths returns the kinds of the service that are new, or that read it in another way.
func changedPaths(next, current *kinds.Set) (changed []*kinds.Kind) {
	for _, k := range next.Kinds() {
		before := current.Kind(k.Name())
		isSame := before != nil && before.Cache().Definition == k.Cache().Definition &&
			reflect.DeepEqual(before.Headers(), k.Headers())
		if isOfService(k) && !isSame {
			changed = append(changed, k)
		}
	}
	return changed
}

// errMisfit marks a failure that the service will repeat.
var errMisfit = errors.New("the service's response does not fit the kind")

// serviceTrial tries the kinds of a reload at the HTTP service.
type serviceTrial struct {
	node          *Node
	reader        *origin.Reader // of the next kinds
	next, current *settings
}

// try returns why the node should keep its kinds for now, or nil.
func (t *serviceTrial) try(ctx context.Context, k *kinds.Kind) error {
	before := t.current.kinds.Kind(k.Name())
	items := t.examples(ctx, k, before)
	if len(items) == 0 { // no caller has anything to lose
		return nil
	}
	next := newProbe(t.reader, t.next, k)
	var oldItem, oldList readFunc // nil: there is no witness
	if before != nil {
		old := newProbe(t.node.origin, t.current, before)
		oldItem = old.item
		if before.Cache().Listed {
			oldList = old.list
		}
	}

	e := judge(ctx, k, items, next.item, oldItem)
	if e.failure == nil && k.Cache().Listed { // the origin is up, so only a witness counts now
		if e = judge(ctx, k, items, next.list, oldList); e.found == nil {
			return nil
		}
	}
	switch {
	case isOutage(e.failure):
		return e.failure
	case e.found == nil:
		return e.silence // nil also if the kind in force is no better
	case errors.Is(e.failure, cache.ErrAbsent):
		return fmt.Errorf("%w: it finds nothing of tenant %s; correct its paths", errMisfit,
			e.found.tenant)
	}
	return fmt.Errorf("%w: %w", errMisfit, e.failure)
}

// readFunc returns why an item, or the list of its tenant, cannot be read.
type readFunc func(context.Context, heldItem) error

// judge compares a read with that of the kind in force. Without such a witness, each failure
// counts. But a new kind may have no items yet, unless all users would then be denied.
func judge(ctx context.Context, k *kinds.Kind, items []heldItem, read, witness readFunc) evidence {
	e := compareWithWitness(items, func(item heldItem) error { return read(ctx, item) },
		func() (found *heldItem, outage error) {
			if witness == nil {
				return &items[0], nil
			}
			for i, item := range items {
				err := witness(ctx, item)
				if err == nil {
					return &items[i], nil
				}
				if isOutage(err) {
					outage = err
				}
			}
			return nil, outage
		})
	if witness == nil && errors.Is(e.failure, cache.ErrAbsent) && !k.GrantsAccess() {
		return evidence{}
	}
	return e
}

// isOutage reports whether an error may end without a change of the kind.
func isOutage(err error) bool {
	fault, ok := errors.AsType[*cache.FaultError](err)
	return ok && (fault.Outage || fault.NotSent)
}

// examples returns items of this node, or else of the other members, because this node may get
// their tenants at any time. An item lacks its key if no node holds one of the kind.
func (t *serviceTrial) examples(ctx context.Context, k, before *kinds.Kind) (items []heldItem) {
	n := t.node
	for _, e := range n.shard.Examples(k.Name(), maxItems) {
		items = append(items, heldItem{holding{tenant: e.Tenant}, e.Key})
	}
	others := slices.DeleteFunc(n.shard.Peers(), func(p shard.Peer) bool { return !p.Ready })
	if len(others) > 0 && (len(items) == 0 || items[0].key == "") {
		holdings, _ := n.member.survey(ctx, others) // a silent member has its own trial
		if before != nil {
			held, _ := n.member.pickItems(ctx, before, holdings)
			items = append(held, items...)
		}
		if len(items) == 0 && len(holdings) > 0 {
			items = []heldItem{{holding: holdings[0]}}
		}
	}
	if !k.Cache().Listed && !k.PerTenant() {
		items = slices.DeleteFunc(items, func(item heldItem) bool { return item.key == "" })
	}
	return items[:min(len(items), maxItems)]
}

// probe reads examples of one version of a kind.
type probe struct {
	reader *origin.Reader
	rules  rpc.Rules
	kind   *kinds.Kind
	listed map[string]string // a key from the list of each tenant
}

func newProbe(r *origin.Reader, s *settings, k *kinds.Kind) *probe {
	return &probe{r, rpc.Rules{Options: s.decisions}, k, make(map[string]string)}
}

// item reads an item as a decision would. It prefers a key from the kind's own list, so a reload
// may give such a kind other keys.
func (p *probe) item(ctx context.Context, item heldItem) error {
	k := p.kind
	key := k.KeyCase().Fold(item.key)
	if k.PerTenant() {
		key = item.tenant
	} else if k.Cache().Listed {
		err := p.list(ctx, item)
		if key = cmp.Or(p.listed[item.tenant], key); key == "" {
			return err
		}
	}
	doc, err := p.reader.Get(ctx, item.tenant, k.Cache(), key, "")
	if errors.Is(err, origin.ErrNotServed) { // the kind has lost its paths on purpose
		return nil
	}
	if err != nil {
		return err
	}
	return p.rules.Check(k.Name(), key, doc.Value)
}

// list reads a tenant's list up to its first usable document. An empty list is [cache.ErrAbsent].
func (p *probe) list(ctx context.Context, item heldItem) error {
	if p.listed[item.tenant] != "" {
		return nil
	}
	_, err := p.reader.List(ctx, item.tenant, p.kind.Cache(), "",
		func(docs []cache.Document, _ time.Duration) error {
			i := slices.IndexFunc(docs, func(d cache.Document) bool { return d.Err == nil })
			if i < 0 {
				return nil
			}
			p.listed[item.tenant] = docs[i].Key
			return errEnough
		})
	if errors.Is(err, errEnough) {
		return nil
	}
	return cmp.Or(err, cache.ErrAbsent)
}
