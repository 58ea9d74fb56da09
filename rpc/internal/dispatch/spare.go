package dispatch

import (
	"bytes"
	"time"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
)

// This file gets the values for the hot cache.

// Spare is a read of an input that travels along with a question. It costs no call of its own, and
// gets only what the first owner has in memory.
type Spare struct {
	read *peers.Read
	kind string
}

// AddSpare adds a spare read to a hop. It need not be finished.
func (d *Dispatcher) AddSpare(hop *Hop, k request.Key) Spare {
	f := d.finder
	read := &tenantryv1.PeerRead{Tenant: k.Tenant, Kind: k.Kind, Key: k.Key, ForDecision: true}
	read.DefinitionHash = uint64(f.definitions.Current().Read(read))
	return Spare{f.peers.Add(hop, f.node.OtherOwners(k.Tenant), read), k.Kind}
}

// FinishSpare returns the answer to a spare read, if it has arrived. It never waits.
func (d *Dispatcher) FinishSpare(s Spare) (_ Result, ok bool) {
	b := Bounds{decision: true}
	a, ok := s.read.FromMemory()
	if !ok || d.finder.showsOtherDefinition(&a, s.kind, b) {
		return Result{}, false
	}
	res, err := resultFromPeer(&a, b)
	return res, err == nil
}

// ResultOfChange returns the new state of an entry that another node has sent with a change.
func ResultOfChange(c *tenantryv1.WatchResponse_Change, ttl time.Duration) (_ Result, ok bool) {
	if c.GetFreshness().GetState() != tenantryv1.Freshness_FRESH {
		return Result{}, false
	}
	item := &tenantryv1.BatchGetResult{Value: c.GetValue(), Freshness: c.GetFreshness()}
	res, err := resultFromPeer(&peers.Answer{Result: item, TTL: ttl}, Bounds{})
	res.Absent = c.GetEffect() == tenantryv1.WatchResponse_Change_EFFECT_REMOVED
	return res, err == nil
}

// ToCopy returns the answer of another node as an input for later decisions. They name this node,
// because the other one may be gone by then. The copy shares no memory with a message.
func (r *Result) ToCopy() Result {
	c := Result{Answer: r.Answer, Remote: &PeerAnswer{state: r.Remote.state}}
	c.Value = bytes.Clone(r.Value)
	if c.Source == cache.SourceOrigin {
		c.Source = cache.SourceMemory
	}
	return c
}
