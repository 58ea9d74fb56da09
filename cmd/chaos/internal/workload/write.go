package workload

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Writer changes items and publishes the changes.
type Writer struct {
	Log    *history.Log
	Origin *origin.Origin
	// Database takes the changes in place of Origin, and needs no events; nil means none.
	Database *testbed.Database
	// Publish publishes a message and returns when Redis has acknowledged it.
	Publish func(ctx context.Context, channel, message string) error
	// Choose returns the index of the item to change next.
	Choose func(*rand.Rand) int
	// PerSecond is the number of changes per second.
	PerSecond float64
	// MaxDelay is the longest delay of a late event.
	MaxDelay time.Duration
	// Silent publishes a few changes never, so that only the TTL ends the old value.
	Silent bool
	// Churn deletes and invalidates items far more often.
	Churn bool
	// Ends lets some rows of Database end at a time.
	Ends bool
	// Topics means that nodes follow events besides Database. Only scenes publish some.
	Topics bool
	// Wallets are items that also get a debit every 25 ms.
	Wallets []int

	changing   sync.Mutex // guards rand, and the order of versions
	rand       *rand.Rand
	publishing sync.WaitGroup
	slots      chan struct{}
}

// maxPublishing limits the events that wait for their acknowledgment.
const maxPublishing = 2048

// Run changes items until ctx ends. Then it waits for the events in progress, at most for the
// drain time.
func (w *Writer) Run(ctx context.Context, seed uint64, drain time.Duration) {
	if w.PerSecond == 0 {
		return
	}
	w.rand = rand.New(rand.NewPCG(seed, 1))
	w.slots = make(chan struct{}, maxPublishing)
	publishing, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	if len(w.Wallets) > 0 {
		w.publishing.Go(func() {
			for testbed.Sleep(ctx, debitInterval) {
				w.debit(publishing)
			}
		})
	}
	interval := time.Duration(float64(time.Second) / w.PerSecond)
	for next := w.Log.Now(); testbed.Sleep(ctx, next-w.Log.Now()); {
		if w.Database != nil {
			w.transact(ctx)
		} else {
			w.change(publishing)
		}
		next = max(next+interval, w.Log.Now()-time.Second)
	}
	timer := time.AfterFunc(drain, stop)
	defer timer.Stop()
	w.publishing.Wait()
}

const debitInterval = 25 * time.Millisecond

// debit changes each wallet. Each one keeps to one form of events. The documents of the first one
// have no versions.
func (w *Writer) debit(ctx context.Context) {
	w.changing.Lock()
	defer w.changing.Unlock()
	forms := []style{{value: 100}, {value: 100, versioned: 100}, {versioned: 100}}
	for i, item := range w.Wallets {
		w.changeIn(ctx, item, &forms[i%len(forms)])
	}
}

// transact begins a transaction. Some change several items, delete them, or take a moment.
func (w *Writer) transact(ctx context.Context) {
	t := origin.Transaction{Items: []int{w.Choose(w.rand)}, Deletes: w.percent(6)}
	for w.percent(20) {
		t.Items = append(t.Items, w.Choose(w.rand))
	}
	if w.percent(10) {
		t.Hold = w.upTo(100 * time.Millisecond)
	}
	if w.Ends && w.percent(20) {
		t.Deletes, t.EndsIn = true, w.upTo(1500*time.Millisecond)
	}
	w.slots <- struct{}{}
	w.publishing.Go(func() {
		defer func() { <-w.slots }()
		// After the change, a visit that a trigger notes would hide a lost note.
		w.Database.Visit(ctx, t.Items[0])
		w.Database.Write(ctx, t)
	})
}

// style is a way to publish changes.
type style struct {
	share int // of all changes
	// value and versioned are the percentages of events that contain them.
	value, versioned int
	// delay is the longest delay of an event.
	delay time.Duration
	// commits is the largest number of commits at once; 0 means one. With a spread, the newest is
	// published first, at times without its value, and each older one after up to the spread.
	// Without a spread, each event has its own content.
	commits int
	spread  time.Duration
	// repeat publishes each event a second time after up to MaxDelay.
	repeat, deletes, silent bool
}

// styles returns all styles. Their shares are relative to each other.
func (w *Writer) styles() []style {
	const short = 2 * time.Millisecond
	all := []style{
		{share: 44, value: 100, versioned: 100},
		{share: 10, value: 100},
		{share: 10, versioned: 50},
		{share: 8, value: 100, versioned: 50, delay: w.MaxDelay},
		{share: 6, value: 100, versioned: 50, repeat: true},
		{share: 4, value: 100, versioned: 50, commits: 3, spread: short},
		{share: 4, value: 100, versioned: 50, commits: 3, spread: 300 * time.Millisecond},
		{share: 6, value: 75, versioned: 50, commits: 5, delay: 20 * time.Millisecond},
		{share: 6, value: 100, versioned: 100, deletes: true},
	}
	if w.Silent {
		all = append(all, style{share: 2, silent: true})
	}
	if w.Churn {
		all = append(all, style{share: 40, versioned: 50},
			style{share: 40, value: 100, versioned: 100, deletes: true})
	}
	return all
}

// change changes one item in a random style.
func (w *Writer) change(ctx context.Context) {
	w.changing.Lock()
	defer w.changing.Unlock()
	item, all, sum := w.Choose(w.rand), w.styles(), 0
	for _, s := range all {
		sum += s.share
	}
	n := w.rand.IntN(sum)
	for _, s := range all {
		if n -= s.share; n < 0 {
			w.changeIn(ctx, item, &s)
			break
		}
	}
	if w.Origin.Storage().Replays {
		w.replay(ctx, item)
	}
}

// replay publishes the previous state of an item, as a publisher does that reads its outbox again.
func (w *Writer) replay(ctx context.Context, item int) {
	var previous history.Commit
	var index int
	w.Log.Items[item].View(func(commits []history.Commit, _ []history.Event) {
		index = len(commits) - 2
		previous = commits[index]
	})
	a := w.announcement(&style{value: 100, versioned: 25})
	w.publish(ctx, w.upTo(w.MaxDelay), item, previous, index, a)
}

func (w *Writer) changeIn(ctx context.Context, item int, s *style) {
	commits := 1
	if s.commits > 1 {
		commits = 2 + w.rand.IntN(s.commits-1)
	}
	a, spread := w.announcement(s), w.upTo(s.spread)
	for left := commits - 1; left >= 0; left-- {
		c, index := w.Origin.Commit(item, s.deletes)
		if s.silent {
			continue
		}
		switch {
		case commits > 1 && s.spread == 0:
			a = w.announcement(s)
		case commits > 1 && left == 0:
			a.Value = w.percent(50)
		}
		w.publish(ctx, w.upTo(s.delay)+time.Duration(left)*spread, item, c, index, a)
		if s.repeat {
			w.publish(ctx, w.upTo(w.MaxDelay), item, c, index, a)
		}
	}
}

func (w *Writer) announcement(s *style) origin.Announcement {
	return origin.Announcement{
		Value: w.percent(s.value), Versioned: w.percent(s.versioned), Alias: w.percent(25),
	}
}

func (w *Writer) percent(n int) bool { return w.rand.IntN(100) < n }

func (w *Writer) upTo(most time.Duration) time.Duration {
	return time.Duration(w.rand.Int64N(int64(most) + 1))
}

// retryInterval is the time between two attempts to publish.
const retryInterval = 50 * time.Millisecond

// publish publishes an event after a delay.
func (w *Writer) publish(ctx context.Context, after time.Duration, item int, c history.Commit,
	index int, a origin.Announcement) {
	w.slots <- struct{}{}
	w.publishing.Go(func() {
		defer func() { <-w.slots }()
		if testbed.Sleep(ctx, after) {
			w.announce(ctx, item, c, index, a)
		}
	})
}

// Invalidate changes an item, and publishes an event with only its key. It does not need Run.
func (w *Writer) Invalidate(ctx context.Context, item int) {
	c, index := w.Origin.Commit(item, false)
	w.announce(ctx, item, c, index, origin.Announcement{})
}

// announce publishes an event, and retries until Redis acknowledges it.
func (w *Writer) announce(ctx context.Context, item int, c history.Commit, index int,
	a origin.Announcement) {
	channel, message := w.Origin.Event(item, c, a)
	e := history.Event{
		Commit: index, First: w.Log.Now(), Sets: a.Value, Versioned: a.Versioned, Text: a.String(),
	}
	w.Log.PublishStarted(item, e)
	for w.Publish(ctx, channel, message) != nil {
		if !testbed.Sleep(ctx, retryInterval) {
			return
		}
	}
	e.Acked = w.Log.Now()
	w.Log.PublishAcked(item, e)
}
