package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

const (
	keyMode  = "redis.mode"
	modeNone = "none"
)

// IsReplica reports whether the node runs without Redis, and knows no other node.
func (c *Config) IsReplica() bool { return c.Redis.Mode == modeNone }

// CouldBeReplica reports whether a node with a database has the default Redis, and needs none.
func (c *Config) CouldBeReplica(set *kinds.Set) bool {
	hasDefaultRedis := slices.Equal(c.Redis.Addresses, Default().Redis.Addresses)
	return hasDefaultRedis && set.UsesPostgres() && len(set.Topics()) == 0 && len(c.Cluster.Join) == 0
}

// isForClusters reports whether a key has no effect on a replica.
func isForClusters(key string) bool {
	switch key {
	case keyMode, "cluster.join", "cluster.drain_linger", "cluster.drain_timeout":
		return false
	case "listen.gossip", "advertise.gossip":
		return true
	}
	section, _, _ := strings.Cut(key, ".")
	return slices.Contains([]string{"redis", "cluster", "ring"}, section)
}

// leaveOutCluster removes the keys that a replica ignores from its file and from the variables. So
// one file serves both modes, even where the secrets of the cluster are missing.
func leaveOutCluster(d strictyaml.Document, set map[string]string) {
	mode := cmp.Or(set[Variable(keyMode)], member(d, keyMode).Value)
	if typed.Word(mode) != modeNone {
		return
	}
	removeRedisVariables(set)
	for key := range strictyaml.Keys(new(Config)) {
		if isForClusters(key.Path) {
			removeKeys(d, set, key.Path)
		}
	}
}

// warnOfClusterKeys names the ignored keys that a replica's file changes. Variables do not count,
// because images and platforms set them for their own reasons.
func (c *Config) warnOfClusterKeys(file string, data []byte) {
	written := Default()
	strictyaml.Decode(file, data, written) // an ignored key may have any value
	_, taken, restart := Reload(Default(), written)
	keys := slices.DeleteFunc(slices.Concat(taken, restart), func(key string) bool {
		return !isForClusters(key) || key == "listen.gossip"
	})
	if len(keys) > 0 {
		c.Slips = append(c.Slips,
			"these keys have no effect with redis.mode none: "+strings.Join(keys, ", "))
	}
}

// replica refuses the settings that need a cluster. The kinds are nil if they are not valid.
func (k checker) replica(c *Config, set *kinds.Set) {
	if len(c.Cluster.Join) > 0 {
		k.add("cluster.join", "is set, but with redis.mode none, replicas know nothing of each "+
			"other; remove it, or give all nodes a Redis")
	}
	if set != nil {
		k.valid(keyMode, c.CheckTopics(set))
	}
}

// CheckTopics fails if a replica would miss the events of a kind. A reload needs it once more,
// because it takes the kinds of a file, but not its mode.
func (c *Config) CheckTopics(set *kinds.Set) error {
	var names []string
	for _, k := range set.Kinds() {
		if k.Cache().HasTopics {
			names = append(names, k.Name())
		}
	}
	if !c.IsReplica() || len(names) == 0 {
		return nil
	}
	advice := "replace their topics with postgres.tables"
	if c.Kinds.File == "" && !c.Kinds.isPostgres() {
		advice = "set kinds.preset to postgres"
	}
	return fmt.Errorf("with mode none, no event arrives, but these kinds have topics: %s; "+
		"%s, or start the node with a Redis", strings.Join(names, ", "), advice)
}
