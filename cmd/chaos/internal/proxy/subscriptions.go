package proxy

import (
	"bytes"
	"strings"
)

// Observer learns that Redis has confirmed a connection's subscription to a tenant. The proxy calls
// end when the client has unsubscribed, or has lost the subscription with its connection.
type Observer func(tenant string) (end func(isLost bool))

// Observe sets the observer of new connections. It learns nothing of those with TLS.
func (p *Proxy) Observe(o Observer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.observer = o
}

// subscriptions are the tenants of one connection. A node names all channels of a tenant in one
// command, so the first reply stands for all.
type subscriptions struct {
	observer Observer                     // may be nil
	ends     map[string]func(isLost bool) // by tenant
}

func (p *Proxy) newSubscriptions() subscriptions {
	p.mu.Lock()
	defer p.mu.Unlock()
	return subscriptions{observer: p.observer, ends: make(map[string]func(bool))}
}

// note takes a whole frame of the server.
func (s subscriptions) note(frame []byte) {
	if s.observer == nil || isMessage(frame) {
		return
	}
	// A confirmation has lines such as >3, $9, subscribe, $11, crm:t1:role, :1.
	const typeLine, channelLine = 2, 4
	lines := strings.Split(string(frame), "\r\n")
	if len(lines) <= channelLine {
		return
	}
	tenant := tenantOf(lines[channelLine])
	end, isSubscribed := s.ends[tenant]
	switch lines[typeLine] {
	case "subscribe", "ssubscribe":
		if !isSubscribed {
			s.ends[tenant] = s.observer(tenant)
		}
	case "unsubscribe", "sunsubscribe":
		if isSubscribed {
			delete(s.ends, tenant)
			end(false)
		}
	}
}

// lose reports the end of the connection.
func (s subscriptions) lose() {
	for _, end := range s.ends {
		end(true)
	}
}

// tenantOf returns the tenant of a channel. Sharded pub/sub puts it in braces.
func tenantOf(channel string) string {
	_, rest, _ := strings.Cut(channel, ":")
	tenant, _, _ := strings.Cut(rest, ":")
	return strings.Trim(tenant, "{}")
}

// subscribes reports whether a client's data has a SUBSCRIBE or an SSUBSCRIBE.
func subscribes(data []byte) bool {
	data = bytes.ToLower(data)
	return bytes.Contains(data, []byte("\nsubscribe\r")) ||
		bytes.Contains(data, []byte("\nssubscribe\r"))
}
