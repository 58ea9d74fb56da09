package origin

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// Storage describes how reads see commits. With the zero value they see each one at once.
type Storage struct {
	// Lag is the longest time until a replica shows a commit.
	Lag time.Duration
	// Transaction is the longest time from a change, which writers publish, to its commit.
	Transaction time.Duration
	// From CacheFrom to CacheUntil, an HTTP cache answers. Like Varnish, it sends Age and ignores the
	// Cache-Control of requests.
	CacheFrom, CacheUntil history.Time
	// RestoreAfter gives a change a lower version, as after the restore of a backup, if the item has
	// rested for this long. So no event from before the restore is still on its way. 0 means never.
	RestoreAfter time.Duration
	// Rollback is the time from a change, which writers publish, to the commit of its second attempt.
	// The first one is rolled back.
	Rollback time.Duration
	// StandsUntil is the time until which a replica shows no commits.
	StandsUntil history.Time
	// SameVersion gives a change the version of the state before it.
	SameVersion bool
	// Replays makes writers publish the state before a change once more, after the change.
	Replays bool
}

// Versions begin high enough for many restores.
const firstVersion, lostVersions = 1000, 20

// SetStorage replaces the behavior of the storage.
func (o *Origin) SetStorage(s Storage) { o.storage.Store(&s) }

// Storage returns the current behavior of the storage.
func (o *Origin) Storage() Storage { return *o.storage.Load() }

// Commit commits the next state of an item.
func (o *Origin) Commit(item int, absent bool) (c history.Commit, index int) {
	made := o.CommitTogether([]history.Change{{Item: item, Commit: o.log.Draft(item, 0, absent)}})
	return made[0].Commit, made[0].Index
}

// CommitTogether gives drafts their versions, and commits them at one instant.
func (o *Origin) CommitTogether(drafts []history.Change) []history.Change {
	s := o.storage.Load()
	drafts = slices.Clone(drafts)
	for i := range drafts {
		drafts[i].Version = o.versionOf(s, drafts[i].Item)
	}
	return o.log.CommitTogether(drafts, history.Delays{
		Transaction: rand.N(s.Transaction+1) + s.Rollback,
		Lag:         max(rand.N(s.Lag+1), s.StandsUntil-o.log.Now()),
		CacheUntil:  s.CacheUntil,
	})
}

// RollBack gives a draft its version, and calls [history.Log.RollBack].
func (o *Origin) RollBack(draft history.Change) (_ history.Change, ok bool) {
	draft.Version = o.versionOf(new(Storage), draft.Item)
	return o.log.RollBack(draft)
}

// versionOf returns the version of an item's next state.
func (o *Origin) versionOf(s *Storage, item int) (version uint64) {
	if o.items[item].versioned {
		o.log.Items[item].View(func(commits []history.Commit, events []history.Event) {
			version = s.nextVersion(o.log.Now(), commits, events)
		})
	}
	return version
}

func (s *Storage) nextVersion(now history.Time, commits []history.Commit,
	events []history.Event) uint64 {
	if len(commits) == 0 {
		return firstVersion
	}
	last, rest := commits[len(commits)-1], now-s.RestoreAfter
	if s.SameVersion {
		return last.Version
	}
	if s.RestoreAfter == 0 || last.Version <= lostVersions || last.Settled > rest ||
		slices.ContainsFunc(events, func(e history.Event) bool { return e.Acked > rest }) {
		return last.Version + 1
	}
	return last.Version - lostVersions
}

// cachedAt returns the time at which the HTTP cache stored the response for a URL. The cache begins
// full, and renews each response once, at a time of its own.
func (s *Storage) cachedAt(now history.Time, url string) (at history.Time, ok bool) {
	if now < s.CacheFrom || now >= s.CacheUntil {
		return now, false
	}
	renewal := s.CacheFrom + time.Duration(xxhash.Sum64String(url)%uint64(s.CacheUntil-s.CacheFrom))
	if now < renewal {
		return s.CacheFrom, true
	}
	return renewal, true
}
