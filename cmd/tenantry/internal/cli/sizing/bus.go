package sizing

import (
	"cmp"
	"fmt"
	"math"
	"strconv"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// Costs in Redis 7.0.
const (
	// channelBytes is the memory of a channel.
	channelBytes = 90
	// subscriptionBytes is the memory of a node's subscription to a channel.
	subscriptionBytes = 145

	// CPU time in microseconds. CLUSTER NODES and CLUSTER LINKS cost more with each server.
	publishMicros                = 14
	beatMicros                   = 40   // with its PING
	handshakeMicros              = 6600 // of TLS; BenchmarkHeartbeat measures it
	nodesMicros, nodesEachMicros = 90, 2
	linksEachMicros              = 4
)

const (
	// maxShards is the number of masters of the largest Redis Cluster.
	maxShards = 500
	// minShards is the smallest cluster that survives the loss of a master.
	minShards = 3
	// usableClients is half of a server's default maxclients.
	usableClients = 5000
)

// Bus is a cluster of nodes with its bus.
type Bus struct {
	Redis *config.Redis
	// Owners and Topics count for each active tenant, Events for each second.
	Nodes, Active, Owners, Topics, Events int
	// Shards is the number of masters in mode cluster. Default: 3, or as many as a sharded bus needs.
	Shards int
}

// Results returns the load of the busiest server.
func (l Bus) Results() (all []Result) {
	reason := "--shards"
	if l.Shards == 0 {
		l.Shards, reason = l.enoughShards()
	}
	if l.Redis.Mode == "cluster" {
		all = append(all, Result{
			"redisShards", "Redis shards", float64(l.Shards), strconv.Itoa(l.Shards), reason,
		})
	}
	return append(all, l.cpu(), l.clients())
}

// enoughShards returns the fewest shards that carry the load, or else those with the lowest.
func (l Bus) enoughShards() (best int, reason string) {
	if !l.Redis.Sharded {
		return minShards, "each gets every event, so more do not help"
	}
	lowest := math.Inf(1)
	for l.Shards = minShards; l.Shards <= maxShards; l.Shards++ {
		used := max(l.cpu().Value/usableCPU, l.clients().Value/usableClients)
		if used <= 1 {
			return l.Shards, fmt.Sprintf("the fewest with half a core and %d clients each", usableClients)
		}
		if used < lowest {
			best, lowest = l.Shards, used
		}
	}
	return best, "the lowest load, but a high one; raise redis.heartbeat, or use several clusters"
}

// sessions returns how many of a node's connections use one server. On a sharded bus, a range of
// slots may reach into two shards.
func (l Bus) sessions() int {
	n := l.Redis.Connections
	if l.Redis.Sharded {
		return min(n, (n+l.Shards-1)/l.Shards+1)
	}
	return n
}

func (l Bus) clients() Result {
	n := l.Nodes * 2 * l.sessions()
	return Result{
		"redisClients", "  clients", float64(n), strconv.Itoa(n),
		fmt.Sprintf("%d nodes × 2 × %d connections", l.Nodes, l.sessions()),
	}
}

func (l Bus) cpu() Result {
	events, beats, servers := l.Events, l.sessions()*beatMicros, 2*l.Shards
	if l.Redis.Mode == "cluster" {
		senders := servers
		if l.Redis.Sharded {
			events, senders = (events+l.Shards-1)/l.Shards, 2
		}
		beats += nodesMicros + servers*nodesEachMicros +
			l.sessions()*(senders*publishMicros+servers*linksEachMicros)
	}
	if l.Redis.Mode == "standalone" && l.Redis.TLS.Enabled {
		share := l.Redis.Heartbeat.Seconds() / max(l.Redis.Heartbeat, l.Redis.DialInterval).Seconds()
		beats += int(share * handshakeMicros)
	}
	cores := (float64(events*publishMicros) + float64(l.Nodes*beats)/l.Redis.Heartbeat.Seconds()) / 1e6
	return Result{
		"redisCores", "Redis CPU, each", cores, fmt.Sprintf("%.0f %%", math.Ceil(100*cores)),
		fmt.Sprintf("%d events × %d µs + %d nodes × %d µs for heartbeats / %v", events, publishMicros,
			l.Nodes, beats, l.Redis.Heartbeat),
	}
}

// Channels returns the channels of all servers, the subscriptions of all nodes to them, and the
// formula. Each connection has a channel for its heartbeats, on a sharded bus at each of its
// masters. All nodes share the channels for marks.
func (l Bus) Channels() (channels, subscriptions int, formula string) {
	beats, marks := l.Redis.Connections, 1
	if l.Redis.Sharded {
		enough, _ := l.enoughShards()
		beats, marks = beats+cmp.Or(l.Shards, enough)-1, beats
	}
	tenants := l.Active * l.Topics
	return tenants + l.Nodes*beats + marks, tenants*l.Owners + l.Nodes*(beats+l.Redis.Connections),
		fmt.Sprintf("%d active × %d topics + %d nodes × %d connections + %d", l.Active, l.Topics, l.Nodes,
			beats, marks)
}
