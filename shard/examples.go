package shard

// Example is an active tenant that has items, with the key of one of a kind.
type Example struct {
	Tenant string
	Key    string // empty: the tenant has only items of other kinds
}

// Examples returns up to limit tenants, for a test of a kind. Those with a key come first.
func (n *Node) Examples(kind string, limit int) []Example {
	var withKey, others []Example
	for t := range n.sorted.after("", "") {
		switch key, holdsAny := t.cache.AnyKey(kind); {
		case key != "":
			withKey = append(withKey, Example{t.name, key})
		case holdsAny && len(others) < limit:
			others = append(others, Example{Tenant: t.name})
		}
		if len(withKey) == limit {
			break
		}
	}
	all := append(withKey, others...) //nolint:gocritic // neither is used again
	return all[:min(limit, len(all))]
}
