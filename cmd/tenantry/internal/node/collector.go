package node

import (
	"os"
	"runtime/debug"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// Settings of the garbage collector, unless GOGC or GOMEMLIMIT is set. Requests create most of
// the garbage, and a small heap makes the collector run far too often: GOGC=400 answered 44 %
// more reads per second than 100. The memory limit makes it run more often again before a full
// cache reaches twice its budget.
const (
	maxGCPercent   = 400
	minGCPercent   = 80
	memoryHeadroom = 256 << 20
	// binaryBytes is the resident memory that the collector does not count: mostly the binary.
	binaryBytes = 32 << 20
)

// TuneCollector fits the garbage collector to the limits, now and at each reload. It is for a node
// that has its process to itself. Call it before Run.
func (n *Node) TuneCollector() {
	n.memory.collector = new(collector)
	n.memory.limitsChanged()
}

// collector sets the garbage collector of the process.
type collector struct {
	percent int // the last one that it has set
}

func (c *collector) setLimit(l *config.Limits) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(collectorLimit(l))
	}
}

// setPace fits GOGC to the live heap. A change stops the world for a moment.
func (c *collector) setPace(l *config.Limits, live int64) {
	if percent := gcPercent(l, live); percent != c.percent && os.Getenv("GOGC") == "" {
		c.percent = percent
		debug.SetGCPercent(percent)
	}
}

// gcPercent returns the garbage that may pile up, in percent of the live heap. With limits.memory,
// the operator has set the memory aside. Without it, a large heap must not grow fivefold.
func gcPercent(l *config.Limits, live int64) int {
	if l.Memory > 0 {
		return maxGCPercent
	}
	return int(min(max(100*memoryHeadroom/max(live, 1), minGCPercent), maxGCPercent))
}

// collectorLimit returns the memory limit of the garbage collector. The heap may exceed it for a
// moment, so there is a reserve.
func collectorLimit(l *config.Limits) int64 {
	if l.Memory > 0 {
		return int64(l.Memory) - int64(l.Memory)/10 - binaryBytes
	}
	return MemoryLimit(int64(l.Budget()))
}

// MemoryLimit returns the memory that a node needs for limits.node_bytes.
func MemoryLimit(nodeBytes int64) int64 { return 2*nodeBytes + memoryHeadroom }
