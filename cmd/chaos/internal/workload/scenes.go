package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// A stage is a tenant that only scenes change. One lock denies its subject an operation. Most
// scenes open that lock and close another in the same commit, so each yes needs two states. Others
// only publish that the lock is open. The bystander's role changes too, and always allows.

// These are the keys of the two users, and of their roles and operations.
const subject, bystander = "k0", "k2"

// lock is a reason to deny the subject.
type lock int

const (
	open       lock = iota
	narrowRole      // the role lacks the permission
	otherRole       // the user lacks the role
	suspended       // the user is not active
	highPrice       // the price exceeds the balance
	unpriced        // the operation has no price; not under the preset saas, where it is then free
	narrowPlan      // the plan lacks the operation; only under the preset saas
)

// cast has the items of a user's decisions.
type cast struct{ user, role, price, wallet int }

// stage plays scenes on one tenant.
type stage struct {
	*Writer

	tenant             string
	subject, bystander cast
	plan               int // -1 without plans
	locks              []lock
	// mayBeLarge allows large commits. They slow down all tenants, so only one stage has them.
	mayBeLarge bool

	lock lock
	// stock has drafts of low prices and of modest balances by item. An amount is the number of its
	// draft, so each later draft is higher than these.
	stock map[int][]history.Commit
	// changedAt is the time of the last commit or event. The audience reads it.
	changedAt atomic.Int64
}

func newStage(w *Writer, tenant string, random *rand.Rand) *stage {
	s := &stage{
		Writer: &Writer{
			Log: w.Log, Origin: w.Origin, Database: w.Database, Publish: w.Publish, MaxDelay: w.MaxDelay,
			Topics: w.Topics, rand: random,
		},
		tenant: tenant, plan: -1, locks: []lock{narrowRole, otherRole, suspended, highPrice, unpriced},
	}
	entries := w.Origin.Entries()[tenant]
	item := func(kind, key string) int {
		return w.Log.Entries[findEntry(w.Log, entries, kind, key)].Item
	}
	isSaaS := origin.IsSaaS(w.Log.Kinds)
	castOf := func(key string) cast {
		account := key
		if isSaaS {
			account = origin.Account(key)
		}
		return cast{
			user: item("user-status", key), role: item("role", key), price: item("credit-config", key),
			wallet: item("credit-balance", account),
		}
	}
	s.subject, s.bystander = castOf(subject), castOf(bystander)
	if isSaaS {
		s.plan = item(origin.KindPlan, tenant)
		s.locks[len(s.locks)-1] = narrowPlan
	}
	return s
}

// play plays all scenes in random order, again and again, until ctx ends.
func (s *stage) play(ctx context.Context) {
	scenes := []func(context.Context){s.swap, s.swap, s.swap, s.swap, s.swap, s.grant}
	if s.hasEvents() {
		scenes = append(scenes, s.rollBack, s.rollBack)
	}
	for ctx.Err() == nil {
		s.setUp(ctx)
		for _, i := range s.rand.Perm(len(scenes)) {
			// The nodes need a moment until they have copies again.
			if !testbed.Sleep(ctx, s.MaxDelay/4+s.upTo(s.MaxDelay/2)) {
				return
			}
			scenes[i](ctx)
		}
	}
}

// setUp drafts the amounts of the next scenes, and commits all items.
func (s *stage) setUp(ctx context.Context) {
	const enough = 12
	s.stock = make(map[int][]history.Commit)
	items := []int{s.subject.price, s.bystander.price, s.subject.wallet, s.bystander.wallet}
	for _, item := range items {
		for range enough {
			limited := s.draft(item, func(c history.Commit) bool { return !c.Unlimited() })
			s.stock[item] = append(s.stock[item], limited.Commit)
		}
	}
	items = append(items, s.subject.user, s.subject.role)
	if s.plan >= 0 {
		items = append(items, s.plan)
	}
	s.lock = s.locks[s.rand.IntN(len(s.locks))]
	s.commit(ctx, s.states(items...), false)
}

// swap opens the lock and closes one of another item, in one commit.
func (s *stage) swap(ctx context.Context) {
	opened := s.itemOf(s.lock)
	for s.itemOf(s.lock) == opened {
		s.lock = s.locks[s.rand.IntN(len(s.locks))]
	}
	s.commit(ctx, s.states(opened, s.itemOf(s.lock)), s.mayBeLarge && s.percent(35))
}

// grant opens the lock for longer than the bound, and closes it. A bound later, it replays the
// event that opened it.
func (s *stage) grant(ctx context.Context) {
	closed, key := s.lock, s.key()
	s.lock = open
	s.commit(ctx, []history.Change{key}, false)
	s.outlastBound(ctx)
	s.lock = closed
	s.commit(ctx, s.states(key.Item), false)
	if s.hasEvents() && s.outlastBound(ctx) {
		s.replay(ctx, key)
	}
}

// rollBack publishes that the lock is open, and commits nothing. The next commit of that item has
// the same version, as after a retry.
func (s *stage) rollBack(ctx context.Context) {
	if s.lock != highPrice && s.percent(30) { // it has the most keys
		opened := s.itemOf(s.lock)
		s.lock = highPrice
		s.commit(ctx, s.states(slices.Compact([]int{opened, s.subject.price})...), false)
	}
	if !s.outlastBound(ctx) {
		return
	}
	key := s.key()
	publish := func() {
		if c, ok := s.Origin.RollBack(key); ok {
			s.publishAlone(ctx, c)
		}
	}
	if s.Database == nil {
		publish()
	} else {
		s.Database.Write(ctx, origin.Transaction{
			Items: []int{key.Item}, Drafts: map[int]history.Commit{key.Item: key.Commit},
			Await: publish, Rollback: true,
		})
	}
	if testbed.Sleep(ctx, s.MaxDelay/2) {
		s.commit(ctx, s.states(key.Item), false)
	}
}

// replay publishes a draft once more, if it was committed.
func (s *stage) replay(ctx context.Context, c history.Change) {
	s.Log.Items[c.Item].View(func(commits []history.Commit, _ []history.Event) {
		c.Index = slices.IndexFunc(commits, func(made history.Commit) bool {
			return made.Number == c.Number
		})
		if c.Index >= 0 {
			c.Commit = commits[c.Index]
		}
	})
	if c.Index >= 0 {
		s.publishAlone(ctx, c)
	}
}

func (s *stage) hasEvents() bool { return s.Database == nil || s.Topics }

// outlastBound waits until no FRESH answer may miss the last commit. It reports false if ctx ends.
func (s *stage) outlastBound(ctx context.Context) bool {
	return testbed.Sleep(ctx, history.Time(s.changedAt.Load())+s.MaxDelay*9/8-s.Log.Now())
}

// itemOf returns the item that has a lock.
func (s *stage) itemOf(l lock) int {
	switch l {
	case narrowRole:
		return s.subject.role
	case otherRole, suspended:
		return s.subject.user
	case narrowPlan:
		return s.plan
	default:
		return s.subject.price
	}
}

// key returns a draft that opens the lock. A high price may also be topped up, or become free.
func (s *stage) key() history.Change {
	switch {
	case s.lock == highPrice && s.percent(50):
		return s.draft(s.subject.wallet, func(history.Commit) bool { return true })
	case s.lock == highPrice && s.plan >= 0 && s.percent(50):
		return s.deletion(s.subject.price)
	}
	return s.state(s.itemOf(s.lock), open)
}

// states returns drafts of some items with the present lock.
func (s *stage) states(items ...int) (drafts []history.Change) {
	for _, item := range items {
		drafts = append(drafts, s.state(item, s.lock))
	}
	return drafts
}

// state returns a draft of an item that denies only by the given lock.
func (s *stage) state(item int, l lock) history.Change {
	if s.itemOf(l) != item {
		l = open
	}
	switch {
	case l == unpriced:
		return s.deletion(item)
	case l == highPrice:
		return s.draft(item, func(history.Commit) bool { return true })
	case s.stock[item] != nil:
		c := s.stock[item][0]
		s.stock[item] = s.stock[item][1:]
		return history.Change{Item: item, Commit: c}
	case item == s.subject.user, item == s.bystander.user:
		return s.draft(item, func(c history.Commit) bool {
			return c.Active() == (l != suspended) && c.HasRole() == (l != otherRole)
		})
	}
	return s.draft(item, func(c history.Commit) bool { return c.Permits() == (l == open) })
}

// draft skips numbers until one has the wanted meaning.
func (s *stage) draft(item int, isWanted func(history.Commit) bool) history.Change {
	for {
		if c := s.Log.Draft(item, 0, false); isWanted(c) {
			return history.Change{Item: item, Commit: c}
		}
	}
}

func (s *stage) deletion(item int) history.Change {
	return history.Change{Item: item, Commit: s.Log.Draft(item, 0, true)}
}

// commit commits drafts with a change of the bystander. A large commit has many other changes after
// the first.
func (s *stage) commit(ctx context.Context, drafts []history.Change, isLarge bool) {
	drafts = append(drafts, s.states(s.bystander.user, s.bystander.role)...)
	defer s.noteChange()
	if s.Database != nil {
		rows := 0
		if isLarge { // a round of the relay has 2,000
			rows = []int{6000, 6000, 6000, 30_000}[s.rand.IntN(4)]
		}
		s.Database.WriteInOrder(ctx, drafts, rows)
		return
	}
	made := s.Origin.CommitTogether(drafts)
	s.noteChange()
	s.announceAll(ctx, made, isLarge)
}

// announceAll publishes the events of a commit. Half of the time, the one that widens is the first.
func (s *stage) announceAll(ctx context.Context, made []history.Change, isLarge bool) {
	const fillers = 500
	if s.percent(50) {
		s.rand.Shuffle(len(made), func(i, j int) { made[i], made[j] = made[j], made[i] })
	}
	spreads := []time.Duration{0, s.MaxDelay / 100, s.MaxDelay / 10, s.MaxDelay / 3}
	pause := spreads[s.rand.IntN(len(spreads))] / time.Duration(len(made)-1)
	for i, c := range made {
		s.announce(ctx, c.Item, c.Commit, c.Index, s.announcement(&style{value: 85, versioned: 75}))
		for n := 0; isLarge && i == 0 && n < fillers && ctx.Err() == nil; n++ {
			channel, message := origin.Filler(s.tenant, n)
			if s.Publish(ctx, channel, message) != nil {
				break
			}
		}
		if i < len(made)-1 {
			testbed.Sleep(ctx, pause)
		}
	}
}

// publishAlone publishes a value that the origin does not have.
func (s *stage) publishAlone(ctx context.Context, c history.Change) {
	s.announce(ctx, c.Item, c.Commit, c.Index, s.announcement(&style{value: 100, versioned: 50}))
	s.noteChange()
}

func (s *stage) noteChange() { s.changedAt.Store(int64(s.Log.Now())) }
