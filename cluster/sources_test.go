package cluster

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

// A node of one cluster gets the address of a dead node of another.
func TestClustersDoNotMerge(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		ours := startCluster(t, net, 3, Config{Origin: "a", Bus: "a"})
		other := Config{Origin: "b", Bus: "b", Join: addresses(9, 9)}
		theirs := []*node{start(t, net, 9, other)}
		ours[2].crash()
		other.Name = "other"
		theirs = append(theirs, start(t, net, 3, other))
		time.Sleep(2 * time.Minute)
		if a, b := len(ours[0].Members()), len(theirs[0].Members()); a != 3 || b != 2 ||
			!allSee(ours[:2], "n3", Dead) {
			t.Errorf("the clusters know %d and %d members", a, b)
		}
		if theirs[1].countLines("WARN", "reason=foreign", "another origin", "cluster.label") == 0 {
			t.Error("the log does not say why")
		}
	})
}

func TestSourcesThatMayDiffer(t *testing.T) {
	for name, second := range map[string]Config{
		"origin":        {Origin: "b", Bus: "a"},
		"bus":           {Origin: "a", Bus: "b"},
		"not announced": {},
		"with a label":  {Origin: "b", Bus: "b", Label: "crm"},
		"with keys":     {Origin: "b", Bus: "b", Keys: [][]byte{make([]byte, 16)}},
	} {
		inBubble(t, func(t *testing.T, net *clustertest.Network) {
			first := second
			first.Origin, first.Bus = "a", "a"
			nodes := []*node{start(t, net, 1, first), start(t, net, 2, second)}
			within(t, 5*time.Second, name, func() bool { return allAlive(nodes, 2) })
		})
	}
}
