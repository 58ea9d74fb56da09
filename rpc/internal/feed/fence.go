package feed

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
)

// A read can overtake the feed. So its value becomes a copy only after the feed has brought the
// other changes of its commit (C15). The next regular proof would show that, but a fence is sooner.

// fencePatience limits the wait for a fence. After it, the client lets a node decide.
const fencePatience = 100 * time.Millisecond

// fences has the fences of a feed. The hub's lock guards it.
type fences struct {
	asked, passed time.Time     // when the latest one was asked for, and the latest that has ended
	ended         chan struct{} // closed at the next end; nil: nobody waits
}

// IsBehind reports whether a value may be newer than the changes that the feed has brought.
func (f *Feed) IsBehind(res *dispatch.Result) bool {
	return res.Settles != 0 && !f.hasPassed(f.hub.cfg.Dispatcher.TimeOf(res.Settles))
}

func (f *Feed) hasPassed(t time.Time) bool {
	return !t.After(f.proven) || !t.After(f.fences.passed)
}

// CatchUp waits briefly until the feed is not behind a value. Callers hold no lock.
func (f *Feed) CatchUp(ctx context.Context, res *dispatch.Result) {
	if res.Settles == 0 || res.TTL == 0 {
		return
	}
	settles := f.hub.cfg.Dispatcher.TimeOf(res.Settles)
	if time.Until(settles) > fencePatience {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fencePatience)
	defer cancel()
	for wakeup.Sleep(ctx, time.Until(settles)) == nil {
		ended := f.askFence(settles)
		if ended == nil {
			return
		}
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// askFence returns a channel that is closed at the end of a fence, or nil if none is of any use.
func (f *Feed) askFence(after time.Time) <-chan struct{} {
	f.hub.Lock()
	defer f.hub.Unlock()
	now := time.Now()
	if f.hasPassed(after) || f.link == nil || !f.isLive(now) {
		return nil
	}
	if f.fences.asked.Before(after) || now.Sub(f.fences.asked) > fencePatience {
		f.fences.asked = now
		f.link.command(&tenantryv1.FollowCommand{FenceOf: f.id, FenceMark: f.markOf(now)})
	}
	if f.fences.ended == nil {
		f.fences.ended = make(chan struct{})
	}
	return f.fences.ended
}

func (f *Feed) markOf(t time.Time) int64 { return int64(t.Sub(f.created)) + 1 }

// endFence handles the answer to a fence.
func (f *Feed) endFence(mark int64) {
	f.fences.passed = f.created.Add(time.Duration(min(mark, f.markOf(f.fences.asked)) - 1))
	if f.fences.ended != nil {
		close(f.fences.ended)
		f.fences.ended = nil
	}
}
