package shard

import "github.com/tenantry/tenantry/cache"

// Definitions says how a node defines its kinds. It is immutable, and two values of one node are
// equal unless the node has replaced its kinds in between. The zero value has no kinds.
type Definitions struct{ kinds *kindSet }

// NewDefinitions returns the definitions of some kinds.
func NewDefinitions(kinds []*cache.Kind) Definitions { return Definitions{newKindSet(kinds)} }

// Definitions returns the definitions in force, also for on-demand kinds.
func (n *Node) Definitions() Definitions { return Definitions{n.kinds.Load()} }

// Hashes returns a new map with the [cache.Kind.Definition] of each kind, by name.
func (d Definitions) Hashes() map[string]uint64 {
	if d.kinds == nil {
		return nil
	}
	hashes := make(map[string]uint64, len(d.kinds.byName))
	for name, k := range d.kinds.byName {
		hashes[name] = k.Definition
	}
	return hashes
}
