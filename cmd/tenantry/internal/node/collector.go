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
	gcPercent      = 400
	memoryHeadroom = 256 << 20
	// binaryBytes is the resident memory that the collector does not count: mostly the binary.
	binaryBytes = 32 << 20
)

// TuneCollector fits the garbage collector to the limits, now and at each reload. It is for a node
// that has its process to itself. Call it before Run.
func (n *Node) TuneCollector() {
	n.memory.ownsProcess = true
	n.memory.limitsChanged()
}

func tuneGC(l *config.Limits) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(collectorLimit(l))
	}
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
