package dispatch

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/realtime"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
)

const (
	// maxFollowedValue is the size of the largest value that travels with its change.
	maxFollowedValue = 1 << 10
	// maxSingleWatches limits the watches of a Follow at a node that needs a stream for each. Clients
	// keep no copies of further tenants.
	maxSingleWatches = 10_000
)

// Requests passes the requests of a Follow to handle, until ctx ends or handle fails.
type Requests = func(ctx context.Context, handle func(*tenantryv1.FollowRequest) error) error

// Follow runs many watches at one node, as FeedPeerService describes. The zero peer is this node.
func (ws *Watches) Follow(ctx context.Context, at shard.Peer, requests Requests,
	send func(*tenantryv1.FollowResponse) error) error {
	send = ws.withoutOutdatedValues(send)
	f := &follow{
		Watches: ws, at: at, send: send, begin: time.Now(),
		commands: make(chan []shard.WatchCommand), sending: make(chan struct{}, 1),
	}
	if at.ID != "" {
		if err := ws.peers.Follow(ctx, at, requests, send); !errors.Is(err, peers.ErrOlderOwner) {
			return err
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return requests(ctx, func(req *tenantryv1.FollowRequest) error { return f.handle(ctx, req) })
	})
	g.Go(func() (err error) {
		defer request.Recover(func(panicked error) { err = panicked })
		if at.ID != "" {
			return watchEach(ctx, f.commands, f.sendUpdates, f.watchThere)
		}
		return ws.node.WatchMany(ctx, f.commands, f.sendUpdates)
	})
	return g.Wait()
}

// withoutOutdatedValues keeps the values of an older node from becoming inputs of decisions in a
// library; see [definition.Source.Outdates].
func (ws *Watches) withoutOutdatedValues(
	send func(*tenantryv1.FollowResponse) error) func(*tenantryv1.FollowResponse) error {
	return func(res *tenantryv1.FollowResponse) error {
		for _, u := range res.GetUpdates() {
			c := u.GetMessage().GetChange()
			if c != nil && ws.definitions.Outdates(res.GetRules(), c.GetKind()) {
				u.TtlMs = 0
			}
		}
		return send(res)
	}
}

// follow is a Follow in progress.
type follow struct {
	*Watches

	at       shard.Peer
	commands chan []shard.WatchCommand
	begin    time.Time
	offset   atomic.Int64 // the caller's clock at begin, or less

	sending chan struct{}   // a lock
	told    definition.Hash // of the kinds that the caller knows
	send    func(*tenantryv1.FollowResponse) error
}

func (f *follow) handle(ctx context.Context, req *tenantryv1.FollowRequest) error {
	f.offset.Store(req.GetClock() - int64(time.Since(f.begin)))
	commands := make([]shard.WatchCommand, len(req.GetCommands()))
	kinds := f.definitions.Current().Kinds()
	for i, c := range req.GetCommands() {
		if err := request.ValidateTenant("tenant", c.GetTenant()); err != nil && c.GetTenant() != "" {
			return err
		}
		commands[i] = shard.WatchCommand{
			ID: c.GetId(), Tenant: c.GetTenant(), From: decodePosition(c.GetPosition(), kinds),
			Renewals: c.GetRenewals(), ReportsReads: c.GetReportsReads(),
		}
		if id := c.GetReadsOf(); id != 0 {
			commands[i].Reads = toCopyReads(id, c.GetReads())
		}
		if id := c.GetInputsOf(); id != 0 {
			commands[i].Request = &shard.CopyRequest{Watch: id, Kinds: decision.InputKinds()}
		}
	}
	select {
	case f.commands <- commands:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// respond sends a response whose ages count from the given time.
func (f *follow) respond(at time.Time, res *tenantryv1.FollowResponse) error {
	res.Clock = f.offset.Load() + int64(at.Sub(f.begin))
	res.Clock -= int64(realtime.Slept(at, time.Now())) // the offset may be from after that sleep
	f.sending <- struct{}{}
	defer func() { <-f.sending }()
	if f.at.ID == "" {
		res.Rules = decision.Rules
		f.tellDefinitions(res)
	}
	return f.send(res)
}

// tellDefinitions adds the definitions to a response, unless the caller has them. It runs after the
// values were read, so a new value never travels under an old definition.
func (f *follow) tellDefinitions(res *tenantryv1.FollowResponse) {
	own := f.definitions.Current()
	isSignOfLife := len(res.GetUpdates()) == 0 && len(res.GetProvenIds()) == 0
	if own.Kinds() != f.told && !isSignOfLife {
		res.Definitions = own.ToKinds()
		f.told = own.Kinds()
	}
}

// sendUpdates sends updates of this node.
func (f *follow) sendUpdates(updates []shard.WatchUpdate) error {
	res, at := new(tenantryv1.FollowResponse), time.Now()
	for i := range updates {
		u := &updates[i]
		if !u.At.IsZero() && u.At.Before(at) {
			at = u.At
		}
		switch {
		case u.Err != nil:
			moved := isElsewhere(u.Err) && !errors.Is(u.Err, shard.ErrDropped)
			res.Updates = append(res.Updates, &tenantryv1.FollowUpdate{Id: u.ID, Moved: moved})
		case u.Copies != nil:
			res.Updates = append(res.Updates, f.copies(u))
		case u.Proven && !u.First:
			res.ProvenIds = append(res.ProvenIds, u.ID)
			res.ProvenAgesMs = append(res.ProvenAgesMs, uint32(u.Age.Milliseconds()+1))
			res.ProvenMarks = append(res.ProvenMarks, u.Position.Mark)
		case u.First || u.Change != nil || u.Reset != shard.ResetNone:
			res.Updates = append(res.Updates, f.update(u))
		}
	}
	return f.respond(at, res)
}

// update converts an update. A change has its value only if a client may keep it.
func (f *follow) update(u *shard.WatchUpdate) *tenantryv1.FollowUpdate {
	m, v := &tenantryv1.FollowUpdate{Id: u.ID}, u.Value
	if v != nil && v.State == cache.Fresh && len(v.Value) <= maxFollowedValue {
		m.TtlMs = uint64(v.TTL.Milliseconds())
	}
	m.Message = f.watchMessage(u.Tenant, &u.Update, m.TtlMs == 0)
	return m
}

// watchEach gives each watch a goroutine, for a node that has only Watch.
func watchEach(ctx context.Context, commands <-chan []shard.WatchCommand,
	send func([]shard.WatchUpdate) error,
	watchOne func(context.Context, shard.WatchCommand) error) error {
	var running errgroup.Group
	running.SetLimit(maxSingleWatches)
	defer func() { _ = running.Wait() }() // they fail only with send
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stops sync.Map // by ID
	start := func(c shard.WatchCommand) {
		watching, stop := context.WithCancel(ctx)
		stops.Store(c.ID, stop)
		end := func(err error) error {
			stop()
			stops.Delete(c.ID)
			return send([]shard.WatchUpdate{{ID: c.ID, Err: errors.Join(err, context.Canceled)}})
		}
		run := func() (err error) {
			defer request.Recover(func(panicked error) { err = panicked })
			return watchOne(watching, c)
		}
		if !running.TryGo(func() error { return end(run()) }) {
			_ = end(shard.ErrWatchLimit) // if send fails, the next sign of life does too
		}
	}
	for {
		if err := send(nil); err != nil { // each request gets a sign of life
			return err
		}
		select {
		case some := <-commands:
			for _, c := range some {
				v, _ := stops.Load(c.ID)
				if stop, ok := v.(context.CancelFunc); ok {
					stop()
				} else if c.Tenant != "" {
					start(c)
				}
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// watchThere runs one watch at a node without FeedPeerService.
func (f *follow) watchThere(ctx context.Context, c shard.WatchCommand) error {
	w := &watch{
		Watches: f.Watches, begin: time.Now(), forwarded: true,
		request: &tenantryv1.WatchRequest{Tenant: c.Tenant, KeysOnly: true, Evictions: true},
	}
	if c.From != nil {
		w.position = encodePosition(c.From, definition.Untold)
	}
	w.send = func(m *tenantryv1.WatchResponse) error {
		return f.respond(w.begin.Add(m.GetProof().GetElapsed().AsDuration()),
			&tenantryv1.FollowResponse{Updates: []*tenantryv1.FollowUpdate{{Id: c.ID, Message: m}}})
	}
	return w.followThere(ctx, &f.at)
}
