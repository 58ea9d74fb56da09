package history

import "slices"

// Committing records drafts by their items, just before COMMIT is sent. Call the result when
// PostgreSQL has answered. The items must not change meanwhile.
func (l *Log) Committing(drafts map[int]Commit) (committed func()) {
	begun := l.Now()
	for item, c := range drafts {
		l.Items[item].update(func(commits []Commit) []Commit {
			return append(commits, c.between(begun, Never))
		})
	}
	return func() {
		at := l.Now()
		for item, c := range drafts {
			l.Items[item].update(func(commits []Commit) []Commit {
				return append(commits[:len(commits)-1], c.between(begun, at))
			})
			l.noteChange(item)
		}
	}
}

// Restored records that another server has taken over since a time. It has the commits with the
// given numbers, by item; 0 means a deletion. An earlier commit becomes the newest once more.
func (l *Log) Restored(since Time, numbers []uint32) {
	at := l.Now()
	for item, number := range numbers {
		isShown := func(c Commit) bool { return c.Number == number || (c.Absent && number == 0) }
		l.Items[item].update(func(commits []Commit) []Commit {
			if isShown(commits[len(commits)-1]) {
				return commits
			}
			return append(commits, commits[slices.IndexFunc(commits, isShown)].between(since, at))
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
func (c Commit) between(begun, at Time) Commit {
	c.SQL, c.Begun, c.At, c.Visible, c.Settled, c.Acked = true, begun, at, at, at, at
	return c
}

func (i *Item) update(change func([]Commit) []Commit) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.commits = change(i.commits)
}
