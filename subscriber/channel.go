package subscriber

import (
	"cmp"
	"strings"
)

// Nodes use these names in place of a tenant, for their own messages.
const (
	controlTenant = "~"
	beatTenant    = controlTenant + "beat"
	markTenant    = controlTenant + "mark"
)

// naming builds and parses the names of channels.
type naming struct {
	prefix string // of every channel
	// before and after enclose the tenant. On a sharded bus they are braces, so that all channels of a
	// tenant have the same slot.
	before, after string
}

func (c Config) naming() naming {
	n := naming{prefix: cmp.Or(c.Namespace, "crm") + ":"}
	if c.Sharded {
		n.before, n.after = "{", "}"
	}
	return n
}

// Channel returns the name of a tenant's channel for a topic.
func (c Config) Channel(tenant, topic string) string { return c.naming().start(tenant) + topic }

// start returns the part that all channels of a tenant have in common.
func (n naming) start(tenant string) string { return n.prefix + n.before + tenant + n.after + ":" }

// channels returns the names of a tenant's channels. go-redis keeps them, so they share one
// allocation.
func (n naming) channels(tenant string, topics []string) []string {
	start := n.start(tenant)
	rest := start + strings.Join(topics, start)
	names := make([]string, len(topics))
	for i, topic := range topics {
		size := len(start) + len(topic)
		names[i], rest = rest[:size], rest[size:]
	}
	return names
}

// parse is the inverse of [Config.Channel].
func (n naming) parse(channel string) (tenant, topic string, ok bool) {
	tenant, topic, ok = parseChannel(n.prefix, channel)
	return strings.TrimSuffix(strings.TrimPrefix(tenant, n.before), n.after), topic, ok
}

// parseChannel splits the name of a channel. The prefix and the topic may contain ':', the tenant
// may not.
func parseChannel(prefix, channel string) (tenant, topic string, ok bool) {
	rest, ok := strings.CutPrefix(channel, prefix)
	if !ok {
		return "", "", false
	}
	return strings.Cut(rest, ":")
}
