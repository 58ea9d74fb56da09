package sizing

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// Plan is a cluster for a load.
type Plan struct {
	share

	load *Load
	all  int // nodes
}

// Result is a result with its formula. The parts of a result follow it, with an indented name.
type Result struct {
	Key     string // in JSON
	Name    string
	Value   float64
	Text    string // the value with its unit
	Formula string
}

// Results returns all results in the order of the output.
func (p *Plan) Results() []Result {
	if p.load.cfg.IsReplica() {
		return slices.Concat(p.nodeResults(), p.originResults(), p.databaseResults(), p.postgresResults())
	}
	return slices.Concat(p.nodeResults(), Mesh(p.all), p.redisResults(), p.originResults(),
		p.failureResults(), p.databaseResults(), p.postgresResults())
}

func (p *Plan) nodeResults() []Result {
	l, owners, nodes := p.load, count(p.owners, "owner"), count(p.nodes, "node")
	cpu := fmt.Sprintf("(%d reads × (%d + %.0f %% × %d) µs + %d events × %.3g × %d µs) / %s", l.Reads,
		ReadMicros, 100*p.forwarded, ForwardMicros, l.Events, p.followers, EventMicros, nodes)
	tenants := fmt.Sprintf("%d active × %s / %s × %.2f for the busiest", l.Active, owners, nodes,
		p.busiest)
	if l.cfg.IsReplica() {
		cpu = fmt.Sprintf("%d reads × %d µs / %s + %d events × %d µs", l.Reads, ReadMicros, nodes,
			l.Events, EventMicros)
		tenants = "each replica holds all active tenants"
	}
	results := []Result{
		{
			"nodes", "nodes", float64(p.all), strconv.Itoa(p.all),
			fmt.Sprintf("%d for the load + 1 that may be down", p.nodes),
		}, {
			"nodeCores", "  CPU of each", p.cores, fmt.Sprintf("%.1f cores", p.cores), cpu,
		}, {
			"nodeMemory", "  memory of each", float64(p.memory), p.memory.Rounded(),
			fmt.Sprintf("2 × %s + %s", sizeText(p.bytes), sizeText(p.memory-2*p.bytes)),
		}, {
			"nodeBytes", "  data of each", float64(p.bytes), sizeText(p.bytes),
			fmt.Sprintf("%.0f tenants × (%d + %d entries × (%d + %d)) bytes, rounded up", p.tenants,
				activeTenantBytes, l.Entries, entryBytes, l.Bytes),
		}, {
			"nodeTenants", "  tenants of each", p.tenants, strconv.Itoa(int(p.tenants)), tenants,
		},
	}
	if !p.forwards() {
		return results
	}
	percent := 100 * p.copies.share
	return append(results, Result{
		"nodeCopies", "  from copies", percent, fmt.Sprintf("%.0f %%", percent), p.copies.formula,
	})
}

// Bus returns the load of the given number of nodes on Redis.
func (l *Load) Bus(nodes int) Bus {
	return Bus{
		Redis: &l.cfg.Redis, Shards: l.Shards, Nodes: nodes, Active: l.Active, Topics: l.topics,
		Owners: l.owners(nodes), Events: l.Events,
	}
}

func (p *Plan) redisResults() []Result {
	bus := p.load.Bus(p.all)
	channels, subscriptions, formula := bus.Channels()
	memory := channels*channelBytes + subscriptions*subscriptionBytes
	all := []Result{
		{"redisChannels", "Redis channels", float64(channels), strconv.Itoa(channels), formula},
		{
			"redisMemory", "  their memory", float64(memory), config.Size(memory).Rounded(),
			fmt.Sprintf("%d channels × %d B + %d subscriptions × %d B", channels, channelBytes,
				subscriptions, subscriptionBytes),
		},
	}
	return append(all, bus.Results()...)
}

// Config is the part of a node's configuration that follows from the plan.
type Config struct {
	Cluster   *clusterSection `yaml:"cluster" json:"cluster,omitempty"` // nil for replicas
	Ring      *ringSection    `yaml:"ring" json:"ring,omitempty"`       // nil for replicas
	Coherence struct {
		ResyncPerSecond int `yaml:"resync_per_second" json:"resync_per_second"`
	} `yaml:"coherence" json:"coherence"`
	Limits struct {
		ActiveTenants int         `yaml:"active_tenants" json:"active_tenants"`
		TenantBytes   config.Size `yaml:"tenant_bytes" json:"tenant_bytes"`
		NodeBytes     config.Size `yaml:"node_bytes" json:"node_bytes"`
		Memory        config.Size `yaml:"memory" json:"memory"`
	} `yaml:"limits" json:"limits"`
}

type clusterSection struct {
	Expect int `yaml:"expect" json:"expect"`
}

type ringSection struct {
	Replicas int `yaml:"replicas" json:"replicas"`
}

// Config returns the settings of each node.
func (p *Plan) Config() *Config {
	c := new(Config)
	if !p.load.cfg.IsReplica() {
		c.Cluster = &clusterSection{Expect: p.all}
		c.Ring = &ringSection{Replicas: p.load.cfg.Ring.Replicas}
	}
	c.Coherence.ResyncPerSecond = p.resyncPerSecond()
	c.Limits.ActiveTenants = int(p.tenants)
	// Some tenants are larger than the average.
	large := roundUp(4*p.load.TenantBytes(), 1<<20)
	c.Limits.TenantBytes = min(max(p.load.cfg.Limits.TenantBytes, large), p.bytes)
	c.Limits.NodeBytes = p.bytes
	c.Limits.Memory = p.memory - systemBytes
	return c
}

// count returns a number with its noun.
func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// roundUp returns the next multiple of step. It cannot overflow.
func roundUp(bytes float64, step config.Size) config.Size {
	return config.Size(math.Ceil(min(bytes, 1<<60)/float64(step))) * step
}

func sizeText(s config.Size) string {
	text, _ := s.MarshalText()
	return string(text)
}
