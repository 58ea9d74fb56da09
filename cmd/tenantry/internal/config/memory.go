package config

import "github.com/KimMachineGun/automemlimit/memlimit"

const (
	// minMemory is the least limits.memory with which a node works.
	minMemory = 64 << 20
	// These are limits.node_bytes and limits.response_bytes without limits.memory.
	nodeBytes     = 1 << 30
	responseBytes = 256 << 20
	// hotBytes is the default of limits.hot_bytes, and hotShare divides limits.memory for a lower one.
	hotBytes = 32 << 20
	hotShare = 32
)

// containerMemory returns the memory limit of the container or the systemd unit, or 0.
func containerMemory() Size {
	limit, err := memlimit.FromCgroup()
	if err != nil || limit > 1<<60 { // without a limit, version 1 of cgroups has a huge number
		return 0
	}
	return Size(limit)
}

// fitInto sets the limits that follow from the memory of the container. 0 means that it has no
// limit.
func (l *Limits) fitInto(container Size) {
	l.Memory = l.memoryIn(container)
	l.NodeBytes, l.ResponseBytes = l.Budget(), l.ResponseBudget()
}

// memoryIn returns limits.memory or its default.
func (l *Limits) memoryIn(container Size) Size {
	if l.Memory == 0 && container > 0 {
		return max(wholeMebibytes(container-container/10), minMemory)
	}
	return l.Memory
}

// defaultHotBytes returns the default of limits.hot_bytes. Its 0 means off.
func (l *Limits) defaultHotBytes(container Size) Size {
	if memory := l.memoryIn(container); memory > 0 {
		return min(hotBytes, wholeMebibytes(memory/hotShare))
	}
	return hotBytes
}

// Budget returns the maximum memory of all tenants together: limits.node_bytes or its default. The
// garbage collector needs as much memory as the data, and the process at most 128 MiB for itself.
func (l *Limits) Budget() Size {
	switch {
	case l.NodeBytes > 0:
		return l.NodeBytes
	case l.Memory > 0:
		return wholeMebibytes(max((l.Memory-128<<20)/2, l.Memory/4))
	}
	return nodeBytes
}

// ResponseBudget returns limits.response_bytes or its default.
func (l *Limits) ResponseBudget() Size {
	switch {
	case l.ResponseBytes > 0:
		return l.ResponseBytes
	case l.Memory > 0:
		return wholeMebibytes(l.Memory / 8)
	}
	return responseBytes
}

func wholeMebibytes(s Size) Size { return s >> 20 << 20 }
