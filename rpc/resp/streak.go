package resp

import (
	"bytes"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// streak is a row of GETs that arrived together and were answered from memory. They are timed
// together. GETs with the same tenant and kind share the checks of both. Any other command ends
// the streak, so no check outlives its caller.
type streak struct {
	length int
	prefix []byte // TENANT:KIND: of the last GET, a part of the input; nil: none
	key    request.Key
	// hasTenant is false if only the hot cache can have the key.
	hasTenant bool
}

// extendStreak answers a command if it is a plain GET of a small value in memory. It leaves all
// else, including each refusal, to [conn.execute].
func (c *conn) extendStreak(args [][]byte) bool {
	if len(args) != 2 || string(args[0]) != "GET" && string(args[0]) != "get" ||
		!c.isPlain() || !c.admitToStreak(args[1]) {
		return false
	}
	entry := &c.reads.current.entry
	if !c.streak.read(c.server.Dispatcher, entry) || entry.State == cache.Stale {
		c.reads.missed = true
		return false
	}
	c.streak.length++
	if c.w.value(&entry.Answer); c.w.isFull() {
		c.endStreak()
		c.w.flush(answering)
	}
	return true
}

func (s *streak) read(d *dispatch.Dispatcher, entry *dispatch.Result) (ok bool) {
	if s.hasTenant {
		return d.ReadSmall(&s.key, nil, entry)
	}
	return d.ReadSmallCopy(&s.key, entry)
}

// isPlain reports whether a GET needs nothing but its reply.
func (c *conn) isPlain() bool {
	return c.caller.ctx != nil && !c.tx.open && !c.near.on && !c.w.off && !c.w.skip &&
		c.reads.ahead == nil
}

// admitToStreak sets the key of the streak, and reports whether the caller may read it at once.
func (c *conn) admitToStreak(name []byte) bool {
	s, k := c.server, &c.streak.key
	if item, ok := bytes.CutPrefix(name, c.streak.prefix); ok && c.streak.prefix != nil {
		key := string(item)
		k.Key = s.Requests.Names.Item(k.Kind, key)
		return request.ValidateKey("key", key) == nil
	}
	written, err := parseKey(name)
	c.streak.prefix, *k = name[:len(name)-len(written.Key)], s.Requests.Names.Key(written)
	if err != nil || !s.Dispatcher.AdmitsAll(c.caller.ctx, k.Tenant) {
		return false
	}
	c.streak.hasTenant = s.Dispatcher.HasTenant(k.Tenant)
	return true
}

// endStreak counts the GETs of the streak.
func (c *conn) endStreak() {
	if c.streak.length > 0 {
		c.server.commands["GET"].method.CountSuccesses(c.streak.length, c.nextLap())
	}
	c.streak = streak{}
}
