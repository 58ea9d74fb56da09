package history

import "slices"

// AnyNode stands in place of a node's number if that is unknown, as in [Read.By].
const AnyNode = 0

// audience has the subscriptions to one tenant's events.
type audience struct {
	owners      func() int
	subscribers int
	reconnects  []reconnect
}

type reconnect struct {
	node       uint8
	start, end Time
}

// ExpectSubscribers makes the log record reconnects. Call it before the run. owners returns the
// number of nodes that should now subscribe to an active tenant, and must not use the log.
//
// A first connection can be as late as any other, so each tenant begins with a reconnect.
func (l *Log) ExpectSubscribers(owners func() int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.audiences = make(map[string]*audience)
	for _, item := range l.Items {
		l.audiences[item.Tenant] = &audience{owners: owners, reconnects: []reconnect{{AnyNode, 0, Never}}}
	}
}

// Subscribed records a node's subscription to a tenant until the returned function is called. A
// subscription that is lost with its connection begins a reconnect.
func (l *Log) Subscribed(node uint8, tenant string) (end func(isLost bool)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.audiences[tenant]
	if a == nil {
		return func(bool) {}
	}
	a.subscribers++
	a.endReconnects(node, l.Now())
	return func(isLost bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		a.subscribers--
		if isLost {
			a.reconnects = append(a.reconnects, reconnect{node, l.Now(), Never})
			a.endReconnects(AnyNode, l.Now())
		}
	}
}

// endReconnects ends the reconnects of a node that is known to be back. It ends all of them if the
// tenant has enough subscribers, because a node that has left never subscribes again.
func (a *audience) endReconnects(back uint8, now Time) {
	isComplete := a.subscribers >= a.owners()
	for i, r := range a.reconnects {
		if isComplete || (back != AnyNode && back == r.node) {
			a.reconnects[i].end = min(r.end, now)
		}
	}
}

// MayHaveReconnected reports whether a node may have lacked its connection for a tenant's events at
// any time from one time to another. That needs no fault: a late heartbeat is enough.
func (l *Log) MayHaveReconnected(node uint8, tenant string, from, to Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.audiences[tenant]
	return a != nil && slices.ContainsFunc(a.reconnects, func(r reconnect) bool {
		mayBeNode := r.node == node || r.node == AnyNode || node == AnyNode
		return mayBeNode && r.start <= to && from <= r.end
	})
}
