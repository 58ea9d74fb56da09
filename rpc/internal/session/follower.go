package session

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// maxAllFollowed limits the followers of a node. Clients keep no entries of further tenants.
	maxAllFollowed = 2_000_000
	// sweepInterval is the time between two looks for tenants whose copies have all expired.
	sweepInterval = 10 * time.Second
	// quietTime is the time without a debit after which the next one goes at once.
	quietTime = time.Second
)

// follower stands for the copies of a tenant that the client of a session may have. The hub's lock
// guards it.
type follower struct {
	session  *session
	tenant   string
	feed     *feed.Feed
	until    time.Time // no copy lasts longer
	kept     time.Time // when the client got its latest copy
	copies   int       // that it has read, or got as inputs
	muted    bool      // the client is behind, and will drop all copies
	released bool
	refill   refill
}

// follow returns the follower of a tenant, or nil if there are too many. It also reports whether a
// read should await the feed.
func (s *session) follow(tenant string, now time.Time) (_ *follower, isNew bool) {
	s.cfg.Feeds.Lock()
	defer s.cfg.Feeds.Unlock()
	f := s.tenants[tenant]
	if f == nil {
		if !s.followed.allows(len(s.tenants)) {
			return nil, false
		}
		if f = (&follower{session: s, tenant: tenant, feed: s.cfg.Feeds.Follow(tenant)}); f.feed == nil {
			return nil, false
		}
		s.followed.Add(1)
		s.tenants[tenant] = f
		f.feed.AddKeeper(f)
	}
	f.extend(now.Add(feed.ReadTimeout))
	return f, f.feed.IsNew()
}

func (s *session) release(tenant string) {
	s.cfg.Feeds.Lock()
	defer s.cfg.Feeds.Unlock()
	if f := s.tenants[tenant]; f != nil {
		f.release()
	}
}

func (s *session) releaseAll() {
	s.cfg.Feeds.Lock()
	defer s.cfg.Feeds.Unlock()
	for _, f := range s.tenants {
		f.release()
	}
}

// releaseExpired lets tenants without copies become idle. The caller holds the hub's lock.
func (s *session) releaseExpired() {
	now := time.Now()
	if now.Sub(s.swept) < sweepInterval {
		return
	}
	s.swept = now
	for _, f := range s.tenants {
		if now.After(f.until) {
			f.Reset()
			f.release()
		}
	}
}

func (f *follower) release() {
	f.released = true
	f.feed.Remove(f)
	delete(f.session.tenants, f.tenant)
	f.session.followed.Add(-1)
}

func (f *follower) extend(until time.Time) {
	if until.After(f.until) {
		f.until = until
	}
}

// keep returns how long the client may keep a result that enters the outbox now.
func (f *follower) keep(r *read, res *dispatch.Result) time.Duration {
	now := time.Now()
	if f.released || !f.feed.Covers(feed.Entry{Kind: r.key.Kind, Key: r.key.Key}, res, r.start, now) {
		return 0
	}
	f.kept, f.muted = now, false
	f.copies++
	f.extend(now.Add(res.TTL))
	return res.TTL
}

// Change implements [feed.Follower].
func (f *follower) Change(c *feed.Change) {
	if c.Follows {
		f.supply(c)
		return
	}
	if f.muted || f.session.out.isFull() {
		f.Reset()
		return
	}
	m := &tenantryv1.SessionDrop{Kind: c.Kind, Key: c.Key, Replacement: f.replacement(c)}
	if f.drop(m); m.Replacement != nil {
		f.session.replacements.Inc()
	} else {
		f.session.entryDrops.Inc()
	}
}

// supply sends the value that an earlier drop lacked. It only saves a read, so it must not take the
// room of drops.
func (f *follower) supply(c *feed.Change) {
	m := &tenantryv1.SessionDrop{Kind: c.Kind, Key: c.Key, Replacement: f.replacement(c)}
	if m.Replacement != nil && !f.muted && f.session.out.hasRoomToSpare(m.SizeVT()) {
		f.drop(m)
		f.session.replacements.Inc()
	}
}

// Reset implements [feed.Follower].
func (f *follower) Reset() {
	f.refill.last = time.Time{}
	if !f.muted {
		f.muted = f.session.out.isFull()
		f.drop(new(tenantryv1.SessionDrop))
		f.session.tenantDrops.Inc()
	}
}

func (f *follower) drop(m *tenantryv1.SessionDrop) {
	m.Tenant = f.tenant
	f.session.out.add(&tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Drop{Drop: m}}, nil)
	if m.Kind == decision.KindCreditBalance {
		f.session.flushDebit()
	} else {
		f.session.out.flush()
	}
}

// flushDebit lets the change of a balance wait for the next ones, because each goes to every
// process of an application. After a quiet time, no other is likely to come.
func (s *session) flushDebit() {
	now := time.Now()
	if now.Sub(s.debited) < quietTime {
		s.out.flushSoon()
	} else {
		s.out.flush()
	}
	s.debited = now
}

// replacement returns the new state of an entry, unless the client may have a newer one. It does
// not extend the life of the follower: nobody may want the tenant any more.
func (f *follower) replacement(c *feed.Change) *tenantryv1.SessionResult {
	if c.Fresh == nil || f.kept.After(c.At) || f.session.misleads(c.Kind, c.Fresh.GetValue()) {
		return nil
	}
	passed := time.Since(c.At)
	keep := min(c.TTL-passed, time.Until(f.until)).Milliseconds()
	old := c.Fresh.GetFreshness()
	if keep <= 0 || old == nil {
		return nil
	}
	item := &tenantryv1.BatchGetResult{Value: c.Fresh.GetValue(), Freshness: &tenantryv1.Freshness{
		State: old.State, Source: old.Source, AsOf: old.AsOf, Version: old.Version, Token: old.Token,
		Age: durationpb.New(old.GetAge().AsDuration() + passed),
	}}
	if c.Fresh.GetEffect() == tenantryv1.WatchResponse_Change_EFFECT_REMOVED {
		item.Value, item.Error = nil, request.Absent(request.Key{Kind: c.Kind, Key: c.Key}, nil).ToBatch()
	}
	return &tenantryv1.SessionResult{Result: item, KeepMs: uint64(keep), Digest: c.Digest}
}
