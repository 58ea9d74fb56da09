package measure

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/nodetest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const checkedSettings = `tenantry_audit_checked_total{kind="config"}`

// startAudited starts a node whose auditor takes samples, and a node without one.
func startAudited(b *testing.B) (on, off *nodetest.Process) {
	redis := redistest.Start(b)
	on = startFilled(b, nodetest.Rig{Redis: redis})
	off = startFilled(b, nodetest.Rig{Redis: redis, Config: "telemetry: {audit_per_second: 0}"})
	if _, err := plainClient(b, on.URL).BatchGet(b.Context(), benchBatchGet(0)); err != nil {
		b.Fatal(err)
	}
	nodetest.Until(b, "the auditor takes samples", func() bool {
		return on.MetricOrZero(checkedSettings) > 0
	})
	return on, off
}

// BenchmarkAuditCPU measures the share of a core that the auditor takes at its default rate. Both
// nodes get one batch per second, which is enough to keep it busy.
func BenchmarkAuditCPU(b *testing.B) {
	on, off := startAudited(b)
	toOn, toOff := plainClient(b, on.URL), plainClient(b, off.URL)
	samples, usedOn, usedOff := on.Metric(checkedSettings), on.CPU(), off.CPU()
	tick := time.Tick(time.Second)
	for i := 0; b.Loop(); i++ {
		_, errOn := toOn.BatchGet(b.Context(), benchBatchGet(i))
		_, errOff := toOff.BatchGet(b.Context(), benchBatchGet(i))
		if errOn != nil || errOff != nil {
			b.Fatal(errOn, errOff)
		}
		<-tick
	}
	percent := func(used time.Duration) float64 { return 100 * used.Seconds() / b.Elapsed().Seconds() }
	ours, yardstick := percent(on.CPU()-usedOn), percent(off.CPU()-usedOff)
	rate := (on.Metric(checkedSettings) - samples) / b.Elapsed().Seconds()
	if rate < 7 {
		b.Fatalf("only %.1f samples per second", rate)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(rate, "samples/s")
	b.ReportMetric(ours, "ours-core-%")
	b.ReportMetric(yardstick, "yardstick-core-%")
}

// BenchmarkAuditReads compares reads with and without the auditor. The Redis protocol has the least
// other work for each read.
func BenchmarkAuditReads(b *testing.B) {
	on, off := startAudited(b)
	reads := func(p *nodetest.Process) side {
		return side{call: getThroughRueidis(b, p.RESP), cpu: p.CPU}
	}
	d := duel{callers: 64, calls: 16000, keys: 1, ours: reads(on), yardstick: reads(off)}
	d.run(b)
	d.report(b, "cpu-µs/call", cpuPerCall)
	d.report(b, "keys/s", keysPerSecond)
	assertFresh(b, on.URL)
}
