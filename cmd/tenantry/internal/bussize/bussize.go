package bussize

import (
	"cmp"
	"fmt"
	"math"
	"strconv"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// Costs in Redis 7.0.
const (
	// ChannelBytes is the memory of a channel.
	ChannelBytes = 90
	// SubscriptionBytes is the memory of a node's subscription to a channel.
	SubscriptionBytes = 145

	// CPU time in microseconds. That of CLUSTER NODES and CLUSTER LINKS grows with the servers.
	eventMicros                  = 14
	beatMicros                   = 40 // with its PING
	nodesMicros, nodesEachMicros = 90, 2
	linksEachMicros              = 4
)

const (
	// MaxShards is the number of masters of the largest Redis Cluster.
	MaxShards = 500
	// minShards is the smallest cluster that survives the loss of a master.
	minShards = 3
	// A plan uses half of a server's only core, and of its default maxclients.
	usableCPU, usableClients = 0.5, 5000
)

// Load is a cluster of nodes with its bus.
type Load struct {
	Redis *config.Redis
	// Owners and Topics count for each active tenant, Events for each second.
	Nodes, Active, Owners, Topics, Events int
	// Shards is the number of masters in mode cluster. Default: 3, or as many as a sharded bus needs.
	Shards int
}

// Result is a result with its formula. The parts of a result follow it, with an indented name.
type Result struct {
	Key, Name     string
	Value         float64
	Text, Formula string
}

// Results returns the load of the busiest server.
func (l Load) Results() (all []Result) {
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
func (l Load) enoughShards() (best int, reason string) {
	if !l.Redis.Sharded {
		return minShards, "each gets every event, so more do not help"
	}
	lowest := math.Inf(1)
	for l.Shards = minShards; l.Shards <= MaxShards; l.Shards++ {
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
func (l Load) sessions() int {
	n := l.Redis.Connections
	if l.Redis.Sharded {
		return min(n, (n+l.Shards-1)/l.Shards+1)
	}
	return n
}

func (l Load) clients() Result {
	n := l.Nodes * 2 * l.sessions()
	return Result{
		"redisClients", "  clients", float64(n), strconv.Itoa(n),
		fmt.Sprintf("%d nodes × 2 × %d connections", l.Nodes, l.sessions()),
	}
}

func (l Load) cpu() Result {
	events, beats, servers := l.Events, l.sessions()*beatMicros, 2*l.Shards
	if l.Redis.Mode == "cluster" {
		senders := servers
		if l.Redis.Sharded {
			events, senders = (events+l.Shards-1)/l.Shards, 2
		}
		beats += nodesMicros + servers*nodesEachMicros +
			l.sessions()*(senders*eventMicros+servers*linksEachMicros)
	}
	cores := (float64(events*eventMicros) + float64(l.Nodes*beats)/l.Redis.Heartbeat.Seconds()) / 1e6
	return Result{
		"redisCores", "Redis CPU, each", cores, fmt.Sprintf("%.0f %%", math.Ceil(100*cores)),
		fmt.Sprintf("%d events × %d µs + %d nodes × %d µs for heartbeats / %v", events, eventMicros,
			l.Nodes, beats, l.Redis.Heartbeat),
	}
}

// Channels returns the channels of all servers, the subscriptions of all nodes to them, and the
// formula. Each connection has a channel for its heartbeats, on a sharded bus at each of its
// masters. All nodes share the channels for marks.
func (l Load) Channels() (channels, subscriptions int, formula string) {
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
