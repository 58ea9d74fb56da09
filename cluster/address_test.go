package cluster

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

const sameAddress = "two nodes advertise the same address"

func TestSameAddressWarnsOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 2, Config{Address: "127.0.0.1:7070"})
		nodes[0].SetState(Ready)
		time.Sleep(time.Minute)
		for _, n := range nodes {
			if got := n.countLines("WARN", sameAddress, "127.0.0.1:7070", "n1", "n2"); got != 1 {
				t.Errorf("%s has warned %d times, want once", n.cfg.Name, got)
			}
		}
	})
}

func TestSuccessorMayHaveTheSameAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 3, Config{})
		nodes[1].stop()
		start(t, net, 4, Config{Address: nodes[1].cfg.Address})
		nodes[2].crash()
		start(t, net, 3, Config{Name: "successor", Address: nodes[2].cfg.Address})
		time.Sleep(time.Minute)
		if !nodes[0].sees("n4", Alive) || !nodes[0].sees("successor", Alive) {
			t.Fatal("the successors have not joined")
		}
		if got := nodes[0].countLines(sameAddress); got != 0 {
			t.Errorf("%d warnings, want none", got)
		}
	})
}
