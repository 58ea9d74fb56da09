package sizing

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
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
	// billion is the maximum of counts and rates.
	billion = 1_000_000_000
)

// Load is the load of a cluster, and the machines for its nodes.
type Load struct {
	Tenants, Active, Entries int
	Bytes                    config.Size
	Reads, Events            int     // per second
	Noes                     float64 // percent of the reads
	Cores, Shards            int
	Memory                   config.Size
	// Lists is the number of lists of each tenant. Configure sets it.
	Lists int
	// UsedLists is how many of them clients read. Default: all.
	UsedLists int
	// Recovery is the time from the return of Redis until all lists are verified. Default: a minute
	// more than origin.max_lag.
	Recovery time.Duration

	cfg    *config.Config
	topics int           // with the aliases
	ttl    time.Duration // of the lists; see meanTTL
	maxLag time.Duration // 0 if no list can lag
	// relayed is the number of lists whose changes come from triggers. A loss of Redis costs them
	// almost no reads.
	relayed    int
	hasTables  bool
	hasChanges bool          // events or triggers keep a cached kind current
	decides    bool          // the kinds have users or costs
	queries    []*cache.Kind // the kinds with a query and tables
	balance    *cache.Kind   // nil unless decisions read it on demand
}

// Check reports all flags with a value that no cluster has.
func (l *Load) Check(hasActive bool) error {
	var errs []error
	within := func(flag string, value, most int) {
		if value < 1 || value > most {
			errs = append(errs, fmt.Errorf("--%s %d: must be 1 to %d", flag, value, most))
		}
	}
	within("tenants", l.Tenants, billion)
	if !hasActive {
		l.Active = l.Tenants
	} else if within("active", l.Active, billion); l.Active > l.Tenants {
		errs = append(errs, fmt.Errorf("--active %d: must be at most --tenants, which is %d", l.Active,
			l.Tenants))
	}
	within("entries", l.Entries, billion)
	within("reads", l.Reads, billion)
	within("events", l.Events, billion)
	within("cores", l.Cores, 1024)
	if math.IsNaN(l.Noes) || l.Noes < 0 || l.Noes > 100 {
		errs = append(errs, fmt.Errorf("--noes %g: must be 0 to 100", l.Noes))
	}
	if l.Bytes < 1 || l.Bytes > 1<<30 {
		errs = append(errs, fmt.Errorf("--bytes %s: must be 1 to 1GiB", sizeText(l.Bytes)))
	}
	if l.Memory < 1<<30 || l.Memory > 16<<40 {
		errs = append(errs, fmt.Errorf("--memory %s: must be 1GiB to 16TiB", sizeText(l.Memory)))
	}
	if data := float64(l.Entries) * float64(l.Bytes); len(errs) == 0 && data > maxTenantData {
		errs = append(errs, fmt.Errorf("--entries %d and --bytes %s: a tenant must have at most %s",
			l.Entries, sizeText(l.Bytes), sizeText(maxTenantData)))
	}
	return errors.Join(errs...)
}

// Configure takes the kinds and the ring from a configuration.
func (l *Load) Configure(cfg *config.Config) error {
	if l.Shards < 0 || l.Shards > maxShards || l.Shards > 0 && cfg.Redis.Mode != "cluster" {
		return fmt.Errorf("--shards %d: must be 1 to %d, and needs redis.mode cluster", l.Shards,
			maxShards)
	}
	if cfg.IsReplica() && (l.Recovery != 0 || l.UsedLists != 0) {
		return errors.New("--recovery and --used-lists describe a loss of Redis, and redis.mode is " +
			"none; remove them")
	}
	set, err := cfg.Kinds.Set()
	if err != nil {
		return err
	}
	l.cfg, l.topics, l.ttl = cfg, len(set.BusTopics()), maxListTTL
	var ttls []time.Duration
	var withoutLag int
	for _, k := range set.Cache() {
		l.hasTables = l.hasTables || k.Relayed
		l.hasChanges = l.hasChanges || (!k.NoEvents && k.Class != cache.OnDemand)
		l.decides = l.decides || k.Name == "user-status" || k.Name == "credit-config"
		if k.IsQueried() {
			l.queries = append(l.queries, k)
		}
		if isReadOnDemand(k) {
			l.balance = k
		}
		if !k.Listed || k.Class != cache.Critical {
			continue
		}
		ttls = append(ttls, k.TTL)
		if k.Relayed {
			l.relayed++
		}
		if k.NoLag {
			withoutLag++
		}
	}
	if l.Lists = len(ttls); l.Lists > 0 {
		l.ttl = meanTTL(ttls)
	}
	if withoutLag == 0 || withoutLag < l.Lists {
		l.maxLag = cfg.Origin.MaxLag
	}
	return l.configureRecovery()
}

// configureRecovery sets the defaults of a recovery, and checks it against the configuration.
func (l *Load) configureRecovery() error {
	maxLag := l.maxLag
	l.UsedLists, l.Recovery = cmp.Or(l.UsedLists, l.Lists), cmp.Or(l.Recovery, maxLag+time.Minute)
	if l.UsedLists < 0 || l.UsedLists > l.Lists {
		return fmt.Errorf("--used-lists %d: must be 1 to the number of lists of a tenant, which is %d",
			l.UsedLists, l.Lists)
	}
	l.UsedLists = min(l.UsedLists, l.Lists-l.relayed)
	if l.Recovery <= maxLag {
		return fmt.Errorf("--recovery %v: must be more than origin.max_lag, which is %v", l.Recovery,
			maxLag)
	}
	return nil
}

// share is the part of a cluster that its busiest node has while one of the nodes is down.
type share struct {
	nodes   int // that are up
	owners  int // of each tenant
	busiest float64
	copies  copies
	// forwarded is the share of the reads that go to another node, and followers the number of nodes
	// that get an event.
	forwarded, followers float64

	cores   float64
	tenants float64
	bytes   config.Size // limits.node_bytes
	memory  config.Size // of the machine
}

// BusiestShare returns the largest number of tenants of a node, as a multiple of the average. The
// ring limits the primaries of a node to ring.load. Beyond that, a node has up to four more
// partitions by chance, which matters if it has few. TestSizeAgainstRing compares this with rings.
func (l *Load) BusiestShare(nodes int) float64 {
	return l.cfg.Ring.Load + 4*float64(nodes)/float64(l.cfg.Ring.Partitions)
}

// on returns the share of a node if the given number of nodes are up.
func (l *Load) on(nodes int) share {
	s := share{nodes: nodes, owners: l.owners(nodes)}
	n, owners := float64(nodes), float64(s.owners)
	s.busiest = min(l.BusiestShare(nodes), n/owners)
	if s.forwards() {
		s.copies = l.copiesOn(nodes)
	}
	s.forwarded = (1 - owners/n) * (1 - s.copies.share)
	s.followers = owners + (n-owners)*s.copies.share
	readMicros := float64(l.Reads) * (ReadMicros + s.forwarded*ForwardMicros)
	eventMicros := float64(l.Events) * s.followers * EventMicros
	s.cores = (readMicros + eventMicros) / 1e6 / n
	s.tenants = math.Ceil(float64(l.Active) * owners / n * s.busiest)
	s.bytes = roundUp(s.tenants*l.TenantBytes(), 64<<20)
	s.memory = config.Size(node.MemoryLimit(int64(s.bytes))) + systemBytes
	return s
}

// TenantBytes returns the memory of an active tenant.
func (l *Load) TenantBytes() float64 {
	return activeTenantBytes + float64(l.Entries)*(entryBytes+float64(l.Bytes))
}

// fits reports whether a machine carries a share.
func (l *Load) fits(s share) bool {
	return s.cores <= usableCPU*float64(l.Cores) && s.memory <= l.Memory && s.tenants <= maxNodeTenants
}

// Plan returns the smallest cluster that carries the load while one node is down.
func (l *Load) Plan() (*Plan, error) {
	if l.cfg.IsReplica() {
		return l.planReplicas()
	}
	for up := max(1, l.cfg.Ring.Replicas-1); up < maxClusterNodes; up++ {
		s := l.on(up)
		if l.fits(s) {
			return &Plan{load: l, share: s, all: up + 1}, nil
		}
	}
	return nil, fmt.Errorf("this load needs more than %d nodes with %d cores and %s; "+
		"use larger ones (--cores, --memory) or several clusters", maxClusterNodes, l.Cores,
		sizeText(l.Memory))
}
