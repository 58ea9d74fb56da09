package history

import (
	"cmp"
	"slices"
)

// Change is a state of an item. Index is its place among the item's commits, once it has one.
type Change struct {
	Commit

	Item, Index int
}

// CommitTogether commits drafts of different items at one instant, and returns the commits in the
// same order. No read sees only some of them.
func (l *Log) CommitTogether(drafts []Change, d Delays) []Change {
	transaction := l.newTransaction()
	byItem := func(a, b Change) int { return cmp.Compare(a.Item, b.Item) }
	var at, visible Time
	for _, c := range slices.SortedFunc(slices.Values(drafts), byItem) {
		i := l.Items[c.Item]
		i.mu.Lock()
		defer i.mu.Unlock()
		if n := len(i.commits); n > 0 {
			at = max(at, i.commits[n-1].At)
			visible = max(visible, i.commits[n-1].Visible)
		}
	}
	begun := l.Now() // while nobody can read the items
	at = max(at, begun+d.Transaction)
	visible = max(visible, at+d.Lag)

	made := slices.Clone(drafts)
	for k := range made {
		c, i := &made[k], l.Items[made[k].Item]
		c.Begun, c.At, c.Visible, c.Settled = begun, at, visible, max(visible, d.CacheUntil)
		c.Transaction = transaction
		c.Index = len(i.commits)
		i.commits = append(i.commits, c.Commit)
	}
	return made
}

// RollBack records a draft that a writer publishes and never commits. It fails while some reads do
// not show the last commit of the item.
func (l *Log) RollBack(c Change) (_ Change, ok bool) {
	c.Transaction = l.newTransaction()
	c.RolledBack = true
	l.Items[c.Item].update(func(commits []Commit) []Commit {
		now, last := l.Now(), commits[len(commits)-1]
		ok = last.Settled <= now
		if !ok {
			return commits
		}
		c.Begun, c.At, c.Visible, c.Settled = now, now, now, now
		c.Index = len(commits)
		kept := c.Commit
		kept.Number, kept.Version, kept.Absent = last.Number, last.Version, last.Absent
		kept.RolledBack = false
		return append(commits, c.Commit, kept)
	})
	return c, ok
}

func (l *Log) newTransaction() uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.announced = append(l.announced, Never)
	return uint32(len(l.announced))
}

func (l *Log) noteEvent(transaction uint32, acked Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.announced[transaction-1] = min(l.announced[transaction-1], acked)
}

// FirstEvent returns when Redis first acknowledged an event of a commit's transaction, or Never.
func (l *Log) FirstEvent(c *Commit) Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.announced[c.Transaction-1]
}

// Committing records drafts by their items, just before COMMIT is sent. Call the result when
// PostgreSQL has answered. The items must not change meanwhile.
func (l *Log) Committing(drafts map[int]Commit) (committed func()) {
	begun, transaction := l.Now(), l.newTransaction()
	for item, c := range drafts {
		l.Items[item].update(func(commits []Commit) []Commit {
			return append(commits, c.between(transaction, begun, Never))
		})
	}
	return func() {
		at := l.Now()
		for item, c := range drafts {
			l.Items[item].update(func(commits []Commit) []Commit {
				return append(commits[:len(commits)-1], c.between(transaction, begun, at))
			})
			l.noteChange(item)
		}
	}
}

// Restored records that another server has taken over since a time. It has the commits with the
// given numbers, by item; 0 means a deletion. An earlier commit becomes the newest once more.
func (l *Log) Restored(since Time, numbers []uint32) {
	at, transaction := l.Now(), l.newTransaction()
	for item, number := range numbers {
		isShown := func(c Commit) bool { return c.Number == number || (c.Absent && number == 0) }
		l.Items[item].update(func(commits []Commit) []Commit {
			if isShown(commits[len(commits)-1]) {
				return commits
			}
			shown := commits[slices.IndexFunc(commits, isShown)]
			return append(commits, shown.between(transaction, since, at))
		})
	}
}

// PostgresDown records that there is no primary until the returned function is called.
func (l *Log) PostgresDown() (up func()) { return l.NodeDown(postgresOutage) }

// PostgresWasDown reports whether there was no primary all the time from one time to another.
func (l *Log) PostgresWasDown(from, to Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.outages, func(o outage) bool {
		return o.node == postgresOutage && o.start <= from && to < o.end
	})
}

// between returns a commit that PostgreSQL made between two times. It needs no event.
func (c Commit) between(transaction uint32, begun, at Time) Commit {
	c.Transaction = transaction
	c.SQL, c.Begun, c.At, c.Visible, c.Settled, c.Acked = true, begun, at, at, at, at
	return c
}

func (i *Item) update(change func([]Commit) []Commit) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.commits = change(i.commits)
}
