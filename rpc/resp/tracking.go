package resp

import (
	"bytes"
	"container/list"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// tracking is what a client has asked for with CLIENT TRACKING and CLIENT CACHING.
type tracking struct {
	on, broadcast, optIn, optOut, noLoop bool

	prefixes []string
	// caching reverses optIn or optOut for the next command or transaction.
	caching bool
}

// maxPrefixes bounds the prefixes of a connection.
const maxPrefixes = 100

// parseTracking parses the arguments of CLIENT TRACKING. The error has the text of Redis.
func parseTracking(args [][]byte) (t tracking, problem redisError) {
	switch strings.ToUpper(string(args[0])) {
	case "ON":
		t.on = true
	case "OFF":
	default:
		return t, errSyntax
	}
	for rest := args[1:]; len(rest) > 0; rest = rest[1:] {
		switch option := strings.ToUpper(string(rest[0])); {
		case option == "BCAST":
			t.broadcast = true
		case option == "OPTIN":
			t.optIn = true
		case option == "OPTOUT":
			t.optOut = true
		case option == "NOLOOP":
			t.noLoop = true
		case option == "PREFIX" && len(rest) > 1:
			rest = rest[1:]
			t.prefixes = append(t.prefixes, string(rest[0]))
		case option == "REDIRECT" && len(rest) > 1:
			return t, "ERR REDIRECT is not supported; use RESP3"
		default:
			return t, errSyntax
		}
	}
	return t, t.conflict()
}

// conflict returns the error for options that exclude each other.
func (t *tracking) conflict() redisError {
	switch {
	case !t.on:
		return ""
	case len(t.prefixes) > 0 && !t.broadcast:
		return "ERR PREFIX option requires BCAST mode to be enabled"
	case t.broadcast && (t.optIn || t.optOut):
		return "ERR OPTIN and OPTOUT are not compatible with BCAST"
	case t.optIn && t.optOut:
		return "ERR You can't specify both OPTIN mode and OPTOUT mode"
	}
	return checkPrefixes(t.prefixes, false)
}

func checkPrefixes(prefixes []string, extended bool) (problem redisError) {
	for i, p := range prefixes {
		if i == maxPrefixes || len(p) > maxKeyBytes {
			return errorf("ERR limit exceeded: %d prefixes of %d bytes", maxPrefixes, maxKeyBytes)
		}
		for _, other := range prefixes[:i] {
			if strings.HasPrefix(p, other) || strings.HasPrefix(other, p) {
				which := "another provided"
				if extended {
					which, p, other = "an existing", other, p
				}
				return errorf("ERR Prefix '%.64s' overlaps with %s prefix '%.64s'. "+
					"Prefixes for a single client must not overlap.", other, which, p)
			}
		}
	}
	return ""
}

// extend adds the options of an earlier CLIENT TRACKING ON. The error has the text of Redis.
func (t *tracking) extend(earlier *tracking) (problem redisError) {
	const first = " before disabling tracking for this client, and then re-enabling it with a " +
		"different mode."
	switch {
	case t.broadcast != earlier.broadcast:
		return "ERR You can't switch BCAST mode on/off" + first
	case t.optIn && earlier.optOut, t.optOut && earlier.optIn:
		return "ERR You can't switch OPTIN/OPTOUT mode" + first
	case t.broadcast && (len(t.prefixes) == 0 || len(earlier.prefixes) == 0):
		t.prefixes = nil // all entries
		return ""
	}
	t.prefixes = slices.Concat(earlier.prefixes, t.prefixes)
	return checkPrefixes(t.prefixes, true)
}

// tracks reports whether the client may keep what it reads now.
func (t *tracking) tracks() bool { return t.on && (t.optIn == t.caching || !t.optIn && !t.optOut) }

// covers reports whether the client wants to hear of an entry.
func (t *tracking) covers(name []byte) bool {
	return len(t.prefixes) == 0 ||
		slices.ContainsFunc(t.prefixes, func(p string) bool { return bytes.HasPrefix(name, []byte(p)) })
}

// nearCache stands for the copies that the client of a connection may have.
type nearCache struct {
	tracking

	tracker *tracker
	caller  *caller
	w       *writer

	// The lock of the feeds guards the entries.
	byName map[string]*trackedEntry
	order  list.List // oldest first
}

// prepare comes before the reads of a command. It returns their start, for [nearCache.track].
func (n *nearCache) prepare(tenants ...string) time.Time {
	if n.tracks() {
		n.follow(tenants)
	}
	return time.Now()
}

// follow follows the changes of the tenants that the caller may read. The first time it waits a
// little, so that the client can keep the next value.
func (n *nearCache) follow(tenants []string) {
	var feeds []*feed.Feed
	for _, tenant := range tenants {
		if n.caller.authorize(tenant) != nil {
			continue
		}
		if f := n.tracker.follow(tenant); f != nil {
			feeds = append(feeds, f)
		}
	}
	for _, f := range feeds {
		_ = n.w.wait(n.caller.ctx, func(ctx context.Context) error {
			f.Await(ctx)
			return nil
		})
	}
}

// track tracks an entry that the client gets now. Call it before the reply begins.
//
// It refuses a copy of an answer that is not fresh, or whose next change the node could miss. Such
// a copy must not answer even once. An invalidation behind the reply is too late for that:
//
//  1. go-redis reserves a place for the copy, and sends GET.
//  2. It reads the reply, and fills the place. The invalidation stays in its buffer.
//  3. The application reads again, and gets the copy.
//  4. A timer of go-redis finds the invalidation.
//
// So one more invalidation precedes the reply, and cancels the reservation. Other libraries ignore
// that one, and need the second; see also [replyTTL].
func (n *nearCache) track(name []byte, k request.Key, res *dispatch.Result,
	start time.Time) (refused bool) {
	if !n.tracks() || !n.covers(name) {
		return false
	}
	tracked := n.tracker.add(n, k, string(name), res, start)
	if !tracked {
		n.w.pushAhead(invalidation(string(name)))
		n.tracker.push(n, string(name))
	}
	return !tracked
}

// abandon invalidates the keys of a read that has failed. Otherwise redis-py keeps their
// placeholder, and its next read waits forever.
func (n *nearCache) abandon(keys [][]byte) {
	var names []string
	for _, name := range keys[:min(len(keys), maxNames)] {
		if n.tracks() && n.covers(name) && len(name) <= maxKeyBytes {
			names = append(names, string(name))
		}
	}
	if len(names) > 0 {
		n.tracker.push(n, names...)
	}
}

// changeCaller limits the tracking to the tenants of a new caller. Before has the last one.
func (n *nearCache) changeCaller(before context.Context) {
	if n.on && !request.CallerFromContext(before).Equal(request.CallerFromContext(n.caller.ctx)) {
		n.tracker.restrict(n, func(tenant string) bool { return n.caller.authorize(tenant) == nil })
		n.followPrefixes()
	}
}

// followPrefixes makes the client hear of each later change within the prefixes that it may read.
func (n *nearCache) followPrefixes() {
	prefixes := make(map[string][]string)
	for _, p := range n.prefixes {
		if tenant, err := n.tenantOf(p); err == nil {
			prefixes[tenant] = append(prefixes[tenant], p)
		}
	}
	for tenant, own := range prefixes {
		n.tracker.broadcast(n, tenant, own)
	}
	n.follow(slices.Collect(maps.Keys(prefixes)))
}

// tenantOf returns the tenant of a prefix, if the client may read it.
func (n *nearCache) tenantOf(prefix string) (string, error) {
	tenant, _, ok := strings.Cut(prefix, ":")
	if !ok {
		return "", request.InvalidField("prefix", "write at least TENANT:, such as 123:role:")
	}
	tenant = n.tracker.Requests.Names.Tenant(parseTenant(tenant))
	if err := request.ValidateTenant("prefix", tenant); err != nil {
		return "", err
	}
	return tenant, n.caller.authorize(tenant)
}

// end ends the tracking. No push follows the reply, which may be for another caller, or in RESP2.
func (n *nearCache) end() {
	n.tracker.forget(n)
	n.w.out.dropPushes()
	n.tracking = tracking{}
}

func (n *nearCache) setTracking(args [][]byte) error {
	t, problem := parseTracking(args[2:])
	added := t.prefixes
	if problem == "" && t.on && n.on {
		problem = t.extend(&n.tracking)
	}
	switch {
	case problem != "":
		return problem
	case !t.on:
		n.end()
		return nil
	case !n.w.resp3:
		return redisError("ERR CLIENT TRACKING needs RESP3; begin with HELLO 3")
	}
	for _, p := range added {
		if _, err := n.tenantOf(p); err != nil {
			return err
		}
	}
	t.caching = n.caching
	n.tracking = t
	n.followPrefixes()
	return nil
}

func (n *nearCache) setCaching(args [][]byte) error {
	switch yes, no := is(args[2], "YES"), is(args[2], "NO"); {
	case !n.on:
		return redisError("ERR CLIENT CACHING can be called only when the client is in tracking mode " +
			"with OPTIN or OPTOUT mode enabled")
	case yes && !n.optIn:
		return redisError("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	case no && !n.optOut:
		return redisError("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	case !yes && !no:
		return errSyntax
	}
	n.caching = true
	return nil
}

// redirect replies with 0 if the client itself gets invalidations, and -1 if nobody does.
func (n *nearCache) redirect([][]byte) error {
	if n.on {
		n.w.integer(0)
	} else {
		n.w.integer(-1)
	}
	return nil
}

func (n *nearCache) info([][]byte) error {
	var flags []string
	for _, f := range []struct {
		set  bool
		name string
	}{
		{!n.on, "off"}, {n.on, "on"}, {n.broadcast, "bcast"}, {n.optIn, "optin"}, {n.optOut, "optout"},
		{n.caching && n.optIn, "caching-yes"}, {n.caching && n.optOut, "caching-no"},
		{n.noLoop, "noloop"},
	} {
		if f.set {
			flags = append(flags, f.name)
		}
	}
	n.w.mapping(3)
	n.w.text("flags")
	n.w.set(len(flags))
	for _, name := range flags {
		n.w.text(name)
	}
	n.w.text("redirect")
	_ = n.redirect(nil)
	n.w.text("prefixes")
	n.w.texts(n.prefixes)
	return nil
}
