package client_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
)

func TestIdleClientKeepsItsLeaseWithFewerPings(t *testing.T) {
	for proofTTL, want := range map[time.Duration]int32{
		3 * time.Second:         20,
		3400 * time.Millisecond: 40, // the lease is too short
	} {
		var pongs atomic.Int32
		configure := func(c *rpc.Config) {
			c.ProofTTL = proofTTL
			c.Cluster.Epoch = func() uint64 { pongs.Add(1); return 1 } // each pong has it
		}
		inCluster(t, 1, configure, func(c *cluster) {
			lib := c.client(client.Config{NearCache: everyTenant})
			c.authorize(lib, true, false)
			for range 10 {
				time.Sleep(3051 * time.Millisecond)
				pongs.Store(0)
				time.Sleep(10 * time.Second)
				if got := pongs.Load(); got != want {
					c.Errorf("proofs of %v: %d pongs, want %d", proofTTL, got, want)
				}
				c.authorize(lib, true, true)
			}
		})
	}
}
