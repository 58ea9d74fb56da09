package config

import (
	"cmp"
	"fmt"
)

// AddressNotes warns about a node that other machines can find by gossip, but cannot call.
func (c *Config) AddressNotes() []string {
	gossip := cmp.Or(c.Advertise.Gossip, c.Listen.Gossip)
	if gossip.Loopback() {
		return nil
	}
	note := func(key string, a Address, exception string) []string {
		return []string{fmt.Sprintf("gossip uses %s, but %s is on loopback (%s), so nodes on other "+
			"machines cannot call this one%s; give %[2]s an address that they reach", gossip, key, a,
			exception)}
	}
	switch {
	case c.Listen.RPC.Loopback() && (c.Advertise.RPC == "" || c.Advertise.RPC.Loopback()):
		return note("listen.rpc", c.Listen.RPC, "")
	case c.Listen.RPC.Loopback():
		return note("listen.rpc", c.Listen.RPC, " without a proxy at advertise.rpc")
	case c.Advertise.RPC.Loopback():
		return note("advertise.rpc", c.Advertise.RPC, "")
	}
	return nil
}
