package sizing

import "fmt"

// maxReplicas is the size of the largest plan without Redis. Each replica reads all data, so five
// cost the database about twice as much as a cluster of five.
const maxReplicas = 3

// owners returns how many of the nodes keep each tenant.
func (l *Load) owners(nodes int) int {
	if l.cfg.IsReplica() {
		return nodes
	}
	return min(l.cfg.Ring.Replicas, nodes)
}

// readers returns how many of the nodes read each list from the origin, and how many poll the
// outbox. In a cluster, one does so for the others.
func (l *Load) readers(nodes int) int {
	if l.cfg.IsReplica() {
		return nodes
	}
	return 1
}

// ownersText returns the result of owners for a formula.
func (l *Load) ownersText(nodes int) string {
	if l.cfg.IsReplica() {
		return count(nodes, "replica")
	}
	return count(l.owners(nodes), "owner")
}

// planReplicas returns the fewest replicas that carry the load while one is down.
func (l *Load) planReplicas() (*Plan, error) {
	var s share
	for up := 1; up < maxReplicas; up++ {
		s = l.on(up)
		if l.fits(s) {
			return &Plan{load: l, share: s, all: up + 1}, nil
		}
	}
	return nil, fmt.Errorf("this load is too large for %d replicas: each would hold all %d active "+
		"tenants, and need %.1f cores and %s; use larger ones (--cores, --memory), or a cluster with "+
		"Redis (redis.mode)", maxReplicas, l.Active, s.cores/usableCPU, s.memory.Rounded())
}
