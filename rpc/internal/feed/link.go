package feed

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/tenantry/tenantry/cache/wakeup"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/shard"
)

const (
	// retryDelay is the time after which a failed feed begins again.
	retryDelay = time.Second
	// settleTime is how long a feed stays with a node before it considers the others again.
	settleTime = 5 * time.Second
	// pingInterval is the longest time between two requests of a link.
	pingInterval = 500 * time.Millisecond
	// A request is full with maxCommands, or with maxCommandBytes. A node accepts 2 MiB.
	maxCommands, maxCommandBytes = 1000, 512 << 10
)

// placement says where a feed gets its changes. A feed moves with its tenant from node to node.
type placement struct {
	link     *link  // nil: it waits for the next try
	id       uint64 // in the link
	position []byte // of the last message; nil: the next watch does not go on from it
	tried    []string
	// settled is the time of the next try, or the end of settleTime.
	settled time.Time
	astray  bool // another node answered the latest read
}

// attach starts a watch at the next node that may have the tenant. After the last one, the copies
// go, and the feed waits for the next check.
func (f *Feed) attach(now time.Time) {
	for _, at := range f.hub.cfg.Dispatcher.Watches().Holders(f.tenant) {
		if !slices.Contains(f.tried, at.ID) {
			f.tried, f.settled = append(f.tried, at.ID), now.Add(settleTime)
			f.link = f.hub.linkTo(at)
			f.id = f.link.add(f)
			return
		}
	}
	f.retryAt(now)
	f.lose(now)
	f.begin()
}

// retryAt plans the next try of a feed without a link.
func (f *Feed) retryAt(at time.Time) {
	f.settled = at
	f.hub.scanBy(at)
}

func (f *Feed) detach() {
	if l := f.link; l != nil {
		f.link = nil
		delete(l.feeds, f.id)
		l.command(&tenantryv1.FollowCommand{Id: f.id})
	}
}

// ended handles the end of the watch. The copies stay only if the tenant has moved, and the next
// node goes on from the position, with the same definitions.
func (f *Feed) ended(moved bool, now time.Time) {
	delete(f.link.feeds, f.id)
	if f.link = nil; moved {
		f.attach(now)
		return
	}
	f.position = nil
	f.retryAt(now.Add(retryDelay))
	f.lose(now)
	f.begin()
}

// checkPlacement starts a feed again, or moves it to the node that answers its reads.
func (f *Feed) checkPlacement(now time.Time) {
	if now.Before(f.settled) {
		return
	}
	if f.astray && f.link != nil {
		all := f.hub.cfg.Dispatcher.Watches().Holders(f.tenant)
		if len(all) > 0 && all[0].ID != f.link.peer.ID {
			f.detach()
		}
	}
	if f.tried, f.astray = nil, false; f.link == nil {
		f.attach(now)
	}
}

// link carries the watches of all feeds that follow one node.
type link struct {
	hub   *Hub
	peer  shard.Peer
	begin time.Time // of the clock in its messages
	stop  context.CancelFunc
	poke  chan struct{}

	// The hub's lock guards the rest.
	feeds       map[uint64]*Feed // nil: the link is closed
	definitions definition.Set   // of the peer
	lastID      uint64
	commands    []*tenantryv1.FollowCommand
}

func (h *Hub) linkTo(at shard.Peer) *link {
	if l := h.links[at.ID]; l != nil {
		return l
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &link{
		hub: h, peer: at, begin: time.Now(), stop: stop, poke: make(chan struct{}, 1),
		feeds: make(map[uint64]*Feed),
	}
	h.links[at.ID] = l
	h.running.Go(func() { l.run(ctx) })
	return l
}

// run runs the link until it is closed or fails. Then its feeds try the next node.
func (l *link) run(ctx context.Context) {
	err := l.hub.cfg.Dispatcher.Watches().Follow(ctx, l.peer, l.requests, l.receive)
	if l.peer.ID == "" && ctx.Err() == nil {
		_ = l.hub.cfg.Requests.ToError(err) // logs it
	}
	l.hub.Lock()
	defer l.hub.Unlock()
	feeds, now := l.feeds, time.Now()
	l.close()
	for _, f := range feeds {
		f.tried = append(f.tried, l.peer.ID)
		f.ended(true, now)
	}
}

func (l *link) close() {
	if l.feeds != nil {
		l.feeds = nil
		delete(l.hub.links, l.peer.ID)
		l.stop()
	}
}

func (l *link) add(f *Feed) (id uint64) {
	l.lastID++
	l.feeds[l.lastID] = f
	reportsReads := l.hub.cfg.ReportsReads
	l.command(&tenantryv1.FollowCommand{
		Id: l.lastID, Tenant: f.tenant, Position: slices.Clone(f.position),
		Renewals: !reportsReads, ReportsReads: reportsReads,
	})
	return l.lastID
}

func (l *link) command(c *tenantryv1.FollowCommand) {
	l.commands = append(l.commands, c)
	wakeup.Poke(l.poke)
}

// requests is the [dispatch.Requests] of the link.
func (l *link) requests(ctx context.Context, send func(*tenantryv1.FollowRequest) error) error {
	for {
		l.hub.Lock()
		commands := l.commands
		l.commands = nil
		l.hub.Unlock()
		for more := true; more; more = len(commands) > 0 {
			n := fitting(commands)
			req := &tenantryv1.FollowRequest{Commands: commands[:n], Clock: int64(time.Since(l.begin))}
			if err := send(req); err != nil {
				return err
			}
			commands = commands[n:]
		}
		select {
		case <-l.poke:
		case <-time.After(pingInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// fitting returns how many of the commands go into one request.
func fitting(commands []*tenantryv1.FollowCommand) (n int) {
	for bytes := 0; n < min(len(commands), maxCommands) && bytes < maxCommandBytes; n++ {
		bytes += proto.Size(commands[n])
	}
	return n
}

func (l *link) receive(res *tenantryv1.FollowResponse) error {
	ids, ages, marks := res.GetProvenIds(), res.GetProvenAgesMs(), res.GetProvenMarks()
	if len(ages) != len(ids) || len(marks) != len(ids) {
		return errors.New("the lists of proofs differ in length")
	}
	l.hub.Lock()
	defer l.hub.Unlock()
	now := time.Now()
	at := l.begin.Add(min(time.Duration(res.GetClock()), now.Sub(l.begin)))
	if kinds := res.GetDefinitions(); len(kinds) > 0 {
		l.definitions = definition.FromKinds(kinds)
	}
	for _, u := range res.GetUpdates() {
		switch f := l.feeds[u.GetId()]; {
		case f == nil: // it has left
		case u.GetInputs() != nil:
			f.define(l.definitions, now)
			f.receiveInputs(u.GetInputs(), at, now)
		case u.GetRenewal() != nil:
			f.define(l.definitions, now)
			if err := f.receiveRenewal(u.GetRenewal(), at, now); err != nil {
				return err
			}
		case u.GetFenceMark() != 0:
			f.endFence(u.GetFenceMark())
		case u.GetMessage() == nil:
			f.ended(u.GetMoved(), now)
		default:
			f.define(l.definitions, now)
			f.receive(u, at, now)
		}
	}
	for i, id := range ids {
		if f := l.feeds[id]; f != nil {
			f.define(l.definitions, now)
			f.prove(at.Add(-time.Duration(ages[i]) * time.Millisecond))
			dispatch.SetMark(f.position, marks[i])
		}
	}
	return nil
}
