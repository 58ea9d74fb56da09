package sizing

import (
	"fmt"
	"math"
	"strconv"
)

// Costs between nodes. "make fifty" measures them.
const (
	probeBytes  = 350 // per second, for probes and their answers
	memberBytes = 190 // in a full exchange of the gossip
	// peerConnections go to each other node: four for reads from memory, one for streams, and one for
	// other calls. Each read that waits for the origin takes a further one.
	peerConnections = 6
)

// Mesh returns the gossip and the connections of each node of a cluster.
func Mesh(nodes int) []Result {
	// memberlist stretches the time between full exchanges from 33 members on.
	interval := 10 * max(1, math.Ceil(math.Log2(float64(nodes)))-4)
	gossip, connections := probeBytes+float64(2*nodes*memberBytes)/interval, (nodes-1)*peerConnections
	return []Result{
		{
			"nodeGossip", "  gossip of each", gossip, fmt.Sprintf("%.1f KB/s", gossip/1e3),
			fmt.Sprintf("%d B/s + 2 × %d nodes × %d B / %.0f s", probeBytes, nodes, memberBytes, interval),
		}, {
			"nodeConnections", "  connections", float64(connections), strconv.Itoa(connections),
			fmt.Sprintf("%s × %d under load, and as many from them", count(nodes-1, "other node"),
				peerConnections),
		},
	}
}
