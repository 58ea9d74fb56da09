package measure

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
)

// meanStay is the mean time after which a node ends the connection of a busy caller.
const meanStay = 40 * time.Second

// BenchmarkReconnect measures what it costs a node with TLS and one thread to move its 256 busy
// callers. That is less than the noise between two runs. So each round measures both parts: all
// callers connect, call once, and close, and in between they call as fast as they can.
func BenchmarkReconnect(b *testing.B) {
	c := startScaleCluster(b, scaleLoads()[0], 2, true, nodetest.NewProtection(b))
	c.activate()
	node := c.nodes[0]
	round := testsize.Choose(100*time.Millisecond, 2*time.Second)
	load := &burst{protocol: overREST(), atOneNode: true, time: round}
	var moving, calling, busy time.Duration
	var moves int
	for b.Loop() {
		before := node.CPU()
		conns := c.dial(load)
		c.run(&burst{protocol: load.protocol, answers: len(conns)}, conns)

		began := time.Now()
		connected := node.CPU()
		c.run(load, conns)
		called := node.CPU() - connected
		busy += time.Since(began)

		closeAll(conns)
		c.askAll(node, make([]scaleQuestion, 1), 1) // it follows the ends of the connections
		calling += called
		moving += node.CPU() - before - called
		moves += len(conns)
	}
	perMove := moving.Seconds() / float64(moves)
	perSecond := perMove * float64(load.callers) / meanStay.Seconds()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(perMove*1e6, "move-µs")
	b.ReportMetric(100*perSecond/(calling.Seconds()/busy.Seconds()), "moves-%")
	b.ReportMetric(float64(c.failed.Load()), "failed")
}
