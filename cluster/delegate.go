package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/time/rate"
)

// delegate implements the delegates of memberlist. memberlist calls most methods with its lock
// held, so they only copy data and signal other goroutines.
type delegate struct{ *Cluster }

// NodeMeta implements [memberlist.Delegate].
func (d delegate) NodeMeta(int) []byte {
	meta := d.members.selfMeta()
	return meta.encode()
}

// The other methods of [memberlist.Delegate] are not used.
func (delegate) NotifyMsg([]byte)                {}
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (delegate) LocalState(bool) []byte          { return nil }
func (delegate) MergeRemoteState([]byte, bool)   {}

// NotifyAlive implements [memberlist.AliveDelegate]. It rejects peers that cannot be members.
// memberlist calls it for every alive message, even if nothing has changed.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	if n.Name == d.cfg.Name {
		// The message is from a previous start, which memberlist refutes, or from another node with the
		// same name, which NotifyConflict handles.
		return nil
	}
	meta, rejected := d.check(n)
	if rejected == nil && d.members.isFull(n.Name) {
		rejected = &rejection{
			n.Name, gossipAddress(n).String(), reasonLimit, "the cluster has too many members",
		}
	}
	if rejected == nil {
		d.members.refuted(n.Name, meta.ID)
		return nil
	}
	d.rejectLog.add(*rejected)
	return rejected.err()
}

// NotifyMerge implements [memberlist.MergeDelegate]. memberlist calls it before it merges the view
// of another node. One incompatible member rejects the whole view, because its former members could
// have the names of members of this cluster.
func (d delegate) NotifyMerge(peers []*memberlist.Node) error {
	for _, n := range peers {
		if n.State == memberlist.StateDead || n.State == memberlist.StateLeft {
			continue
		}
		if n.Name == d.cfg.Name {
			d.checkOwnName(n)
			continue
		}
		if _, rejected := d.check(n); rejected != nil {
			d.rejectLog.add(*rejected)
			return rejected.err()
		}
	}
	return nil
}

// checkOwnName detects that a peer knows this node's name at another address. That peer then
// ignores this node. NotifyConflict does not report this if the peer suspects the other node,
// because memberlist believes that this node has refuted the suspicion.
func (d delegate) checkOwnName(n *memberlist.Node) {
	if at := gossipAddress(n); at != d.GossipAddress() {
		d.name.recordConflict(at)
		d.schedule.recheck()
	}
}

// NotifyConflict implements [memberlist.ConflictDelegate]. memberlist keeps the existing node. If
// the other one is the same node after a restart, rechecking soon resolves the conflict.
func (d delegate) NotifyConflict(existing, other *memberlist.Node) {
	d.rejectLog.add(rejection{
		peer: other.Name, address: gossipAddress(other).String(), reason: reasonName,
		detail: fmt.Sprintf("the name is in use at %s; give each node its own", gossipAddress(existing)),
	})
	if existing.Name == d.cfg.Name {
		d.name.recordConflict(gossipAddress(other))
	}
	d.schedule.recheck()
}

// NotifyJoin, NotifyUpdate, and NotifyLeave implement [memberlist.EventDelegate].
func (d delegate) NotifyJoin(n *memberlist.Node)   { d.accept(n) }
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.accept(n) }

func (d delegate) NotifyLeave(n *memberlist.Node) {
	if died := d.members.removed(n.Name); died {
		d.schedule.memberLost()
	}
}

func (d delegate) accept(n *memberlist.Node) {
	if n.Name == d.cfg.Name {
		d.announced.Store(string(n.Meta))
	} else if meta, rejected := d.check(n); rejected == nil {
		d.members.alive(n.Name, gossipAddress(n), &meta)
	}
}

// check returns a peer's metadata, or why the peer cannot be a member.
func (d delegate) check(n *memberlist.Node) (Meta, *rejection) {
	reject := func(reason, format string, args ...any) *rejection {
		return &rejection{n.Name, gossipAddress(n).String(), reason, fmt.Sprintf(format, args...)}
	}
	if err := CheckName(n.Name); err != nil {
		return Meta{}, reject(reasonMetadata, "%v", err)
	}
	if at := gossipAddress(n); !at.IsValid() || at.Addr().IsUnspecified() || at.Port() == 0 {
		return Meta{}, reject(reasonMetadata, "invalid gossip address")
	}
	meta, err := decodeMeta(n.Meta)
	if err != nil {
		return Meta{}, reject(reasonMetadata, "%v", err)
	}
	if meta.Algorithm != d.cfg.Algorithm {
		return Meta{}, reject(reasonAlgorithm, "the peer's ring is %q, this node's ring is %q",
			meta.Algorithm, d.cfg.Algorithm)
	}
	return meta, d.admit(n.Name, gossipAddress(n), &meta)
}

// AckPayload implements [memberlist.PingDelegate]. Each answer to a probe contains this node's ID.
func (d delegate) AckPayload() []byte {
	id := d.members.selfMeta().ID
	return id[:]
}

// NotifyPingComplete implements [memberlist.PingDelegate]. It is called after a direct answer to a
// probe. In memberlist, an answer does not end a suspicion; only a refutation does, and gossip may
// lose it. So this node contacts a suspect that answers, to get its current state.
func (d delegate) NotifyPingComplete(n *memberlist.Node, _ time.Duration, payload []byte) {
	var id ID
	if len(payload) >= len(id) {
		id = ID(payload[:len(id)])
	}
	if d.members.answered(n.Name, id) {
		d.schedule.contactSoon(gossipAddress(n))
	}
}

func gossipAddress(n *memberlist.Node) netip.AddrPort {
	ip, _ := netip.AddrFromSlice(n.Addr)
	return netip.AddrPortFrom(ip.Unmap(), n.Port)
}

// gossipLog receives memberlist's log. Some events appear nowhere else: a suspected member, and a
// packet with another label or key. gossipLog parses these lines and reports the events.
//
// It logs the other lines at level Debug if this package reports the event itself or if it occurs
// in every crash. The rest are warnings, limited to a burst of ten and then one per ten seconds.
//
// memberlist may hold its lock, so nothing here waits.
type gossipLog struct {
	log     *slog.Logger
	limiter *rate.Limiter
	suspect func(name string)
	reject  func(rejection)
	closed  atomic.Bool // set after Run, since memberlist's goroutines outlive its Shutdown
}

// slogHandler adapts gossipLog to [slog.NewLogLogger].
type slogHandler struct{ *gossipLog }

func newGossipLog(log *slog.Logger, suspect func(string), reject func(rejection)) *gossipLog {
	return &gossipLog{log: log, limiter: rate.NewLimiter(0.1, 10), suspect: suspect, reject: reject}
}

func (slogHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h slogHandler) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h slogHandler) WithGroup(string) slog.Handler          { return h }

// Handle receives one line, such as "[WARN] memberlist: …".
func (h slogHandler) Handle(_ context.Context, r slog.Record) error {
	if h.closed.Load() {
		return nil
	}
	level, line := cutLevel(r.Message)
	switch {
	case h.report(line) || level < slog.LevelWarn || isRoutine(line):
		h.log.Debug("gossip", "line", excerpt(line))
	case h.limiter.Allow():
		h.log.Warn("gossip", "line", excerpt(line))
	}
	return nil
}

func cutLevel(line string) (slog.Level, string) {
	level, rest, ok := strings.Cut(line, "] ")
	if !ok || !strings.HasPrefix(level, "[") {
		return slog.LevelWarn, line
	}
	rest = strings.TrimPrefix(rest, "memberlist: ")
	if level == "[DEBUG" || level == "[INFO" {
		return slog.LevelDebug, rest
	}
	return slog.LevelWarn, rest
}

// report reports the event that the line describes, if any. It compares only prefixes, because the
// rest of a line may quote text from a peer.
func (l *gossipLog) report(line string) bool {
	if rest, ok := strings.CutPrefix(line, "Suspect "); ok {
		if name, ok := strings.CutSuffix(rest, " has failed, no acks received"); ok {
			l.suspect(name)
		}
		return true
	}
	reason, ok := rejectReason(line)
	if ok {
		l.reject(rejection{peer: sender(line), address: sender(line), reason: reason, detail: line})
	}
	return ok
}

// rejectReason returns the reason if the line is about a peer with another label or key.
func rejectReason(line string) (reason string, ok bool) {
	switch {
	case hasAnyPrefix(line,
		"discarding packet with unacceptable label",
		"discarding stream with unacceptable label"):
		return reasonLabel, true
	case hasAnyPrefix(line,
		"Decrypt packet failed",
		"failed to receive: no installed keys",
		"failed to receive: remote state is encrypted",
		"failed to receive: encryption is configured"):
		return reasonKey, true
	}
	return "", false
}

// sender returns the host after the last "from=". It omits the port, which differs for each stream.
func sender(line string) string {
	i := strings.LastIndex(line, "from=")
	if i < 0 {
		return ""
	}
	address := line[i+len("from="):]
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return excerpt(address)
}

// isRoutine reports whether a warning can be ignored: this package reports rejections and conflicts
// itself, and the other lines occur in every crash or are caused by garbage.
func isRoutine(line string) bool {
	return hasAnyPrefix(line,
		"ignoring alive message", "Ignoring an alive message", "Conflicting address",
		"Failed push/pull merge", "Refuting ", "Got ping for unexpected node",
		"Failed fallback TCP ping", "Push/Pull with", "Failed to send", "Failed to forward ack",
		"Failed to push local state", "Failed to read remote state",
		"failed to receive", "Failed to receive", "Failed to decode", "Failed to decompress",
		"Compound request had", "Got invalid checksum", "msg type", "missing message type byte",
		"Received invalid msgType", "cannot decode label", "label header cannot be empty")
}

func hasAnyPrefix(line string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(line, p) })
}

// The reasons to reject a peer. They are also values of a metric's label.
const (
	reasonMetadata  = "metadata"  // invalid metadata
	reasonAlgorithm = "algorithm" // another ring
	reasonName      = "name"      // the name belongs to another live node
	reasonLabel     = "label"     // another cluster
	reasonForeign   = "foreign"   // another origin and another bus
	reasonKey       = "key"       // an unknown key, or no encryption
	reasonLimit     = "limit"     // more members than maxMembers
)

func rejectReasons() []string {
	return []string{
		reasonMetadata, reasonAlgorithm, reasonName, reasonLabel, reasonForeign, reasonKey, reasonLimit,
	}
}

// rejection describes a rejected peer.
type rejection struct {
	peer    string // name, or host if the name is unknown
	address string
	reason  string
	detail  string
}

func (r *rejection) err() error {
	return fmt.Errorf("%w: %s: %s", errIncompatible, r.reason, r.detail)
}

const (
	// rejectLogInterval is the shortest time between two log lines about the same peer and reason.
	rejectLogInterval = 10 * time.Minute
	maxRejectedPeers  = 256
	maxPendingRejects = 64
)

// rejectLog counts rejections while memberlist's lock is held, and logs them in another goroutine.
// If there are too many, it only counts them.
type rejectLog struct {
	pending chan rejection
	metrics *metrics
	log     *slog.Logger

	// Only the goroutine that calls report uses these fields.
	lastLogged map[[2]string]time.Time // by peer and reason
	lastForget time.Time
	suppressed int
}

func newRejectLog(m *metrics, log *slog.Logger) *rejectLog {
	return &rejectLog{
		pending: make(chan rejection, maxPendingRejects), metrics: m, log: log,
		lastLogged: make(map[[2]string]time.Time),
	}
}

func (l *rejectLog) add(r rejection) {
	if r.detail == awaitsGreeting {
		return
	}
	l.metrics.refused.WithLabelValues(r.reason).Inc()
	select {
	case l.pending <- r:
	default:
	}
}

func (l *rejectLog) report(r rejection, now time.Time) {
	if !l.allow([2]string{r.peer, r.reason}, now) {
		l.suppressed++
		return
	}
	l.log.Warn("peer rejected", "peer", excerpt(r.peer), "address", r.address, "reason", r.reason,
		"error", excerpt(r.detail), "left_out", l.suppressed)
	l.suppressed = 0
}

func (l *rejectLog) allow(key [2]string, now time.Time) bool {
	if last, ok := l.lastLogged[key]; ok && now.Sub(last) < rejectLogInterval {
		return false
	}
	if len(l.lastLogged) >= maxRejectedPeers && !l.forget(now) {
		return false
	}
	l.lastLogged[key] = now
	return true
}

// forget removes old entries, at most once a minute. It reports whether there is room for another
// one.
func (l *rejectLog) forget(now time.Time) bool {
	if now.Sub(l.lastForget) < time.Minute {
		return false
	}
	l.lastForget = now
	maps.DeleteFunc(l.lastLogged, func(_ [2]string, last time.Time) bool {
		return now.Sub(last) >= rejectLogInterval
	})
	return len(l.lastLogged) < maxRejectedPeers
}

// excerpt limits how much text from a peer gets into the log.
func excerpt(s string) string {
	const limit = 200
	if len(s) > limit {
		return s[:limit] + "…"
	}
	return s
}
