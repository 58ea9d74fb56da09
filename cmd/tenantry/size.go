package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/bussize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/strictyaml"
	"github.com/tenantry/tenantry/shard"
)

// Costs that the formulas of "tenantry size" use. TestSizeAgainstNode compares the memory with a
// running node. BenchmarkSize measures the others. Here they are a fifth higher, for slower
// processors.
const (
	activeTenantBytes = 2400 // an active tenant without entries
	entryBytes        = 96   // an entry, beyond its key, its value, and its ETag

	// CPU time in microseconds.
	readMicros    = 80  // a read that an owner answers from memory
	forwardMicros = 120 // a call to the owner, if another node gets the read
	eventMicros   = 20  // an event, on each owner
)

const (
	// usableCPU is the share of a node's cores that the plan uses. The rest is for bursts, the origin,
	// and tenants that move.
	usableCPU = 0.5
	// systemBytes is the memory of a node's machine beyond limits.memory.
	systemBytes = 256 << 20
	// maxClusterNodes is the size of the largest plan, and the maximum of cluster.expect.
	maxClusterNodes = 1000
	// maxTenantData limits the average data of a tenant. limits.tenant_bytes is four times as much.
	maxTenantData = 128 << 30
	// maxNodeTenants is the maximum of limits.active_tenants.
	maxNodeTenants = 10_000_000
	// maxListTTL is the TTL without any list.
	maxListTTL = 1000 * time.Hour
	// resyncJitter is the average time between two background reads of the origin, as a multiple of
	// the shortest one.
	resyncJitter = 1.1
)

// sizeLoad is the load of a cluster, and the machines for its nodes.
type sizeLoad struct {
	tenants, active, entries int
	bytes                    config.Size
	reads, events            int // per second
	cores, shards            int
	memory                   config.Size

	cfg    *config.Config
	topics int           // with the aliases
	lists  int           // of each tenant
	ttl    time.Duration // of the lists; see [shard.MeanListTTL]
}

func sizeCommand() *cobra.Command {
	var l sizeLoad
	var file, output string
	c := &cobra.Command{
		Use:   "size",
		Short: "Compute the nodes, memory, channels, and origin load for a number of tenants",
		Long: `Compute how many nodes a cluster needs, their memory, the channels in Redis, and
the load of the origin. Each result has its formula.

The cluster keeps working while one node is down. Half of the CPU time stays
free. The command contacts nobody. Kinds, the ring, and the bus come from --config.

The last part of the output is for the configuration of each node.`,
		Example: `  tenantry size --tenants 100000 --active 10000
  tenantry size --tenants 500 --entries 2000 --config tenantry.yaml -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := errors.Join(checkOutput(output), l.check(c.Flags().Changed("active"))); err != nil {
				return err
			}
			return l.run(c.OutOrStdout(), file, output)
		},
	}
	f := c.Flags()
	f.IntVar(&l.tenants, "tenants", 10_000, "number of all tenants")
	f.IntVar(&l.active, "active", 0,
		"number of tenants with requests within tenants.idle_timeout (default: all)")
	f.IntVar(&l.entries, "entries", 100, "entries of each tenant")
	f.TextVar(&l.bytes, "bytes", config.Size(256), "`SIZE` of an entry: its key and its JSON value")
	f.IntVar(&l.reads, "reads", 1000, "reads per second, of the whole cluster")
	f.IntVar(&l.events, "events", 100, "change events per second, of the whole cluster")
	f.IntVar(&l.cores, "cores", 4, "CPU cores of a node")
	f.TextVar(&l.memory, "memory", config.Size(16<<30), "memory of a node, as a `SIZE` such as 16GiB")
	f.IntVar(&l.shards, "shards", 0, "masters of a Redis Cluster (default: as many as needed)")
	registerConfig(c, &file)
	registerOutput(c, &output)
	return c
}

// run prints the plan for the load and a configuration.
func (l *sizeLoad) run(w io.Writer, file, output string) error {
	if err := l.configure(file); err != nil {
		return err
	}
	p, err := l.plan()
	if err != nil {
		return err
	}
	if output == "json" {
		return p.printJSON(w)
	}
	return p.print(w)
}

// check reports all flags with a value that no cluster has.
func (l *sizeLoad) check(hasActive bool) error {
	var errs []error
	within := func(flag string, value, most int) {
		if value < 1 || value > most {
			errs = append(errs, fmt.Errorf("--%s %d: must be 1 to %d", flag, value, most))
		}
	}
	const billion = 1_000_000_000
	within("tenants", l.tenants, billion)
	if !hasActive {
		l.active = l.tenants
	} else if within("active", l.active, billion); l.active > l.tenants {
		errs = append(errs, fmt.Errorf("--active %d: must be at most --tenants, which is %d", l.active,
			l.tenants))
	}
	within("entries", l.entries, billion)
	within("reads", l.reads, billion)
	within("events", l.events, billion)
	within("cores", l.cores, 1024)
	if l.bytes < 1 || l.bytes > 1<<30 {
		errs = append(errs, fmt.Errorf("--bytes %s: must be 1 to 1GiB", sizeText(l.bytes)))
	}
	if l.memory < 1<<30 || l.memory > 16<<40 {
		errs = append(errs, fmt.Errorf("--memory %s: must be 1GiB to 16TiB", sizeText(l.memory)))
	}
	if data := float64(l.entries) * float64(l.bytes); len(errs) == 0 && data > maxTenantData {
		errs = append(errs, fmt.Errorf("--entries %d and --bytes %s: a tenant must have at most %s",
			l.entries, sizeText(l.bytes), sizeText(maxTenantData)))
	}
	return errors.Join(errs...)
}

// configure takes the kinds and the ring from a configuration.
func (l *sizeLoad) configure(file string) error {
	cfg, err := loadConfig(file)
	if err != nil {
		return err
	}
	if l.shards < 0 || l.shards > bussize.MaxShards || l.shards > 0 && cfg.Redis.Mode != "cluster" {
		return fmt.Errorf("--shards %d: must be 1 to %d, and needs redis.mode cluster", l.shards,
			bussize.MaxShards)
	}
	set, err := cfg.Kinds.Set()
	if err != nil {
		return configError(err)
	}
	l.cfg, l.topics, l.ttl = cfg, len(set.Topics()), maxListTTL
	var ttls []time.Duration
	for _, k := range set.Cache() {
		if k.Listed && k.Class == cache.Critical {
			ttls = append(ttls, k.TTL)
		}
	}
	if l.lists = len(ttls); l.lists > 0 {
		l.ttl = shard.MeanListTTL(ttls)
	}
	return nil
}

// share is the part of a cluster that its busiest node has while one of the nodes is down.
type share struct {
	nodes   int // that are up
	owners  int // of each tenant
	busiest float64
	cores   float64
	tenants float64
	bytes   config.Size // limits.node_bytes
	memory  config.Size // of the machine
}

// busiestShare returns the largest number of tenants of a node, as a multiple of the average. The
// ring limits the primaries of a node to ring.load. Beyond that, a node has up to four more
// partitions by chance, which matters if it has few. TestSizeAgainstRing compares this with rings.
func (l *sizeLoad) busiestShare(nodes int) float64 {
	return l.cfg.Ring.Load + 4*float64(nodes)/float64(l.cfg.Ring.Partitions)
}

// on returns the share of a node if the given number of nodes are up.
func (l *sizeLoad) on(nodes int) share {
	s := share{nodes: nodes, owners: min(l.cfg.Ring.Replicas, nodes)}
	n, owners := float64(nodes), float64(s.owners)
	s.busiest = min(l.busiestShare(nodes), n/owners)
	s.cores = (float64(l.reads)*(readMicros+(1-owners/n)*forwardMicros) +
		float64(l.events)*owners*eventMicros) / 1e6 / n
	s.tenants = math.Ceil(float64(l.active) * owners / n * s.busiest)
	s.bytes = roundUp(s.tenants*l.tenantBytes(), 64<<20)
	s.memory = config.Size(node.MemoryLimit(int64(s.bytes))) + systemBytes
	return s
}

// tenantBytes returns the memory of an active tenant.
func (l *sizeLoad) tenantBytes() float64 {
	return activeTenantBytes + float64(l.entries)*(entryBytes+float64(l.bytes))
}

// plan returns the smallest cluster that carries the load while one node is down.
func (l *sizeLoad) plan() (*sizePlan, error) {
	for up := max(1, l.cfg.Ring.Replicas-1); up < maxClusterNodes; up++ {
		s := l.on(up)
		if s.cores <= usableCPU*float64(l.cores) && s.memory <= l.memory && s.tenants <= maxNodeTenants {
			return &sizePlan{load: l, share: s, all: up + 1}, nil
		}
	}
	return nil, fmt.Errorf("this load needs more than %d nodes with %d cores and %s; "+
		"use larger ones (--cores, --memory) or several clusters", maxClusterNodes, l.cores,
		sizeText(l.memory))
}

// sizePlan is a cluster for a load.
type sizePlan struct {
	share

	load *sizeLoad
	all  int // nodes
}

// sizeResult is a result with its formula. The parts of a result follow it, with an indented name.
type sizeResult struct {
	key     string // in JSON
	name    string
	value   float64
	text    string // the value with its unit
	formula string
}

// results returns all results in the order of the output.
func (p *sizePlan) results() []sizeResult {
	return slices.Concat(p.nodeResults(), p.redisResults(), p.originResults())
}

func (p *sizePlan) nodeResults() []sizeResult {
	l, owners, nodes := p.load, count(p.owners, "owner"), count(p.nodes, "node")
	forwarded := 100 * (1 - float64(p.owners)/float64(p.nodes))
	return []sizeResult{
		{
			"nodes", "nodes", float64(p.all), strconv.Itoa(p.all),
			fmt.Sprintf("%d for the load + 1 that may be down", p.nodes),
		}, {
			"nodeCores", "  CPU of each", p.cores, fmt.Sprintf("%.1f cores", p.cores),
			fmt.Sprintf("(%d reads × (%d + %.0f %% × %d) µs + %d events × %d × %d µs) / %s", l.reads,
				readMicros, forwarded, forwardMicros, l.events, p.owners, eventMicros, nodes),
		}, {
			"nodeMemory", "  memory of each", float64(p.memory), bytesText(uint64(p.memory)),
			fmt.Sprintf("2 × %s + %s", sizeText(p.bytes), sizeText(p.memory-2*p.bytes)),
		}, {
			"nodeBytes", "  data of each", float64(p.bytes), sizeText(p.bytes),
			fmt.Sprintf("%.0f tenants × (%d + %d entries × (%d + %d)) bytes, rounded up", p.tenants,
				activeTenantBytes, l.entries, entryBytes, l.bytes),
		}, {
			"nodeTenants", "  tenants of each", p.tenants, countText(uint64(p.tenants)),
			fmt.Sprintf("%d active × %s / %s × %.2f for the busiest", l.active, owners, nodes, p.busiest),
		},
	}
}

// bus returns the load of the given number of nodes on Redis.
func (l *sizeLoad) bus(nodes int) bussize.Load {
	return bussize.Load{
		Redis: &l.cfg.Redis, Shards: l.shards, Nodes: nodes, Active: l.active, Topics: l.topics,
		Owners: min(l.cfg.Ring.Replicas, nodes), Events: l.events,
	}
}

func (p *sizePlan) redisResults() []sizeResult {
	bus := p.load.bus(p.all)
	channels, subscriptions, formula := bus.Channels()
	memory := channels*bussize.ChannelBytes + subscriptions*bussize.SubscriptionBytes
	all := []sizeResult{
		{"redisChannels", "Redis channels", float64(channels), strconv.Itoa(channels), formula},
		{
			"redisMemory", "  their memory", float64(memory), bytesText(uint64(memory)),
			fmt.Sprintf("%d channels × %d B + %d subscriptions × %d B", channels, bussize.ChannelBytes,
				subscriptions, bussize.SubscriptionBytes),
		},
	}
	for _, r := range bus.Results() {
		all = append(all, sizeResult{r.Key, r.Name, r.Value, r.Text, r.Formula})
	}
	return all
}

func (p *sizePlan) originResults() []sizeResult {
	l, replicas := p.load, min(p.load.cfg.Ring.Replicas, p.all)
	lists, owners := count(l.lists, "list"), count(replicas, "owner")
	age, idle := shard.MeanRefreshAge(l.ttl).Seconds(), l.cfg.Tenants.IdleTimeout.Seconds()
	kept := l.active * replicas * l.lists
	refreshes := float64(kept) / age
	changing := min(l.active, l.tenants-l.active)
	activations := float64(changing*l.lists) / idle
	confirmations := float64(l.events * replicas)
	resync := float64(p.all*p.resyncPerSecond()) / resyncJitter
	perSecond := func(reads float64) string { return fmt.Sprintf("%.0f/s", math.Ceil(reads)) }
	return []sizeResult{
		{
			"originReads", "origin load", refreshes + activations + confirmations,
			perSecond(refreshes + activations + confirmations), "refreshes + activations + events",
		}, {
			"originRefreshes", "  refreshes", refreshes, perSecond(refreshes),
			fmt.Sprintf("%d active × %s × %s / %.0f s", l.active, owners, lists, age),
		}, {
			"originActivations", "  activations", activations, perSecond(activations),
			fmt.Sprintf("%d tenants that become active × %s / %.0f s", changing, lists, idle),
		}, {
			"originEvents", "  events", confirmations, perSecond(confirmations),
			fmt.Sprintf("%d events × %s, at most", l.events, owners),
		}, {
			"originPeak", "  if Redis fails", resync + float64(l.reads),
			perSecond(resync + float64(l.reads)),
			fmt.Sprintf("%d nodes × %d lists / %.1f + %d reads, for %.0f s", p.all, p.resyncPerSecond(),
				resyncJitter, l.reads, math.Ceil(float64(kept)/resync)),
		},
	}
}

// resyncPerSecond returns coherence.resync_per_second. It must be at least twice the rate at which
// lists become old.
func (p *sizePlan) resyncPerSecond() int {
	old := p.tenants * float64(p.load.lists) / shard.MeanRefreshAge(p.load.ttl).Seconds()
	return max(p.load.cfg.Coherence.ResyncPerSecond, int(min(math.Ceil(2*old), 1_000_000)))
}

// sizeConfig is the part of a node's configuration that follows from the plan.
type sizeConfig struct {
	Cluster struct {
		Expect int `yaml:"expect" json:"expect"`
	} `yaml:"cluster" json:"cluster"`
	Ring struct {
		Replicas int `yaml:"replicas" json:"replicas"`
	} `yaml:"ring" json:"ring"`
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

func (p *sizePlan) config() *sizeConfig {
	c := new(sizeConfig)
	c.Cluster.Expect = p.all
	c.Ring.Replicas = p.load.cfg.Ring.Replicas
	c.Coherence.ResyncPerSecond = p.resyncPerSecond()
	c.Limits.ActiveTenants = int(p.tenants)
	// Some tenants are larger than the average.
	large := roundUp(4*p.load.tenantBytes(), 1<<20)
	c.Limits.TenantBytes = min(max(p.load.cfg.Limits.TenantBytes, large), p.bytes)
	c.Limits.NodeBytes = p.bytes
	c.Limits.Memory = p.memory - systemBytes
	return c
}

// print writes the results as a table, and the configuration as YAML.
func (p *sizePlan) print(w io.Writer) error {
	page := newTable(w)
	page.row("RESULT", "VALUE", "FORMULA")
	for _, r := range p.results() {
		page.row(r.name, r.text, r.formula)
	}
	if err := page.Flush(); err != nil {
		return err
	}
	fmt.Fprint(w, "\nFor the configuration of each node:\n\n")
	return strictyaml.Encode(w, p.config(), false)
}

// printJSON writes the results by their keys, and the configuration.
func (p *sizePlan) printJSON(w io.Writer) error {
	type result struct {
		Value   float64 `json:"value"`
		Formula string  `json:"formula"`
	}
	results := make(map[string]result)
	for _, r := range p.results() {
		results[r.key] = result{r.value, r.formula}
	}
	return printJSON(w, struct {
		Results map[string]result `json:"results"`
		Config  *sizeConfig       `json:"config"`
	}{results, p.config()})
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
