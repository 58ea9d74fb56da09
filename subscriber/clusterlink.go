package subscriber

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// clusterLink is the [link] to a Redis Cluster. To its attachment it looks like one server.
//
// A server sends events to each peer over one TCP connection, and never repeats what that has lost.
// So a beat sends a copy through each sender, and then asks whether its connection to the receiver
// is still the first one. The copy alone is not enough, because it may take a new connection.
type clusterLink struct {
	cluster   *cluster
	conn      int
	names     naming
	groups    []group
	receivers []*receiver // one for each group
	senders   []*sender
	parts     joiner

	// With several receivers, each has a goroutine that sends to arrivals.
	startReaders sync.Once
	readers      sync.WaitGroup
	arrivals     chan arrival
	closeOnce    sync.Once
	closed       chan struct{}
}

// receiver is a server at which the link subscribes.
type receiver struct {
	*redisPubSub

	id    string
	slots []slotRange
	// tag ends the names of its beat and mark channels on a sharded bus.
	tag string
}

// sender is a server that accepts events for a receiver.
type sender struct {
	id, addr string
	to       *receiver
	// created is the creation time of its link to the receiver, or 0 if it does not tell.
	created int64
}

type arrival struct {
	item queued
	err  error
}

// connect returns the link for a plan. It reads the creation times before any subscription.
func (c *cluster) connect(ctx context.Context, conn int, p plan) (link, error) {
	l := &clusterLink{
		cluster: c, conn: conn, names: c.cfg.naming(), groups: p.groups,
		parts:    joiner{ttl: 2 * c.cfg.ProofTTL, wholes: make(map[string]*whole)},
		arrivals: make(chan arrival), closed: make(chan struct{}),
	}
	var err error
	for i := 0; i < len(p.groups) && err == nil; i++ {
		err = l.add(ctx, p.groups[i])
	}
	if err == nil {
		err = cmp.Or(inParallel(l.senders, func(s *sender) error { return s.begin(ctx, c.pool) })...)
	}
	if err != nil {
		_ = l.Close()
		return nil, err
	}
	return l, nil
}

// add connects to the receiver of a group.
func (l *clusterLink) add(ctx context.Context, g group) (err error) {
	if err := g.checkReady(); err != nil {
		return err
	}
	r := &receiver{id: g.receiver.id, slots: g.slots}
	if l.cluster.cfg.Sharded {
		r.tag = tagOf(g.slots[0].first)
	}
	r.redisPubSub, err = dialPubSub(ctx, l.cluster.cfg, g.receiver.view.addr, r.checkID)
	if err != nil {
		return err
	}
	l.receivers = append(l.receivers, r)
	for _, m := range g.senders {
		l.senders = append(l.senders, &sender{id: m.id, addr: m.view.addr, to: r})
	}
	return nil
}

// checkReady returns an error unless all servers have answered, and the receiver knows them. It
// ignores the messages of others.
func (g group) checkReady() error {
	var errs []error
	for _, m := range g.senders {
		if m.view == nil {
			errs = append(errs, m.err)
		} else if v := g.receiver.view; v != nil && !v.knows(m.id) {
			errs = append(errs, fmt.Errorf("%s does not know %s", v.addr, m.addr))
		}
	}
	if errs == nil {
		return nil
	}
	return topologyError("waiting until %d of %d servers answer, or the cluster flags them as "+
		"failed: %w", len(errs), len(g.senders), summarize(errs))
}

// checkID returns an error if the subscriptions would go to another server than the planned one.
func (r *receiver) checkID(ctx context.Context, conn *redis.Conn) error {
	text, err := conn.ClusterNodes(ctx).Result()
	if err != nil {
		return err
	}
	if v, err := parseClusterNodes(r.addr, text); err != nil || v.self != r.id {
		return topologyError("another server answers at %s", r.addr)
	}
	return nil
}

// begin reads the creation time of the sender's link.
func (s *sender) begin(ctx context.Context, p *pool) error {
	if s.id == s.to.id {
		return nil
	}
	replies, err := p.ask(ctx, s.addr, args{"CLUSTER", "LINKS"})
	if err != nil {
		return fmt.Errorf("%s does not answer: %w", s.addr, err)
	}
	if s.created, err = s.readCreated(replies[0]); isForbidden(err) {
		return nil
	}
	return err
}

// readCreated finds the link to the receiver in the reply to CLUSTER LINKS.
func (s *sender) readCreated(reply *redis.Cmd) (int64, error) {
	links, err := reply.Slice()
	if err != nil {
		return 0, err
	}
	for _, link := range links {
		if field[string](link, "direction") == "to" && field[string](link, "node") == s.to.id {
			return field[int64](link, "create-time"), nil
		}
	}
	return 0, &attachmentError{CauseLink,
		fmt.Errorf("%s has no cluster link to %s", s.addr, s.to.addr)}
}

// Beat implements [link].
func (l *clusterLink) Beat(ctx context.Context, b beat) (serverState, error) {
	began := time.Now()
	tokens := newTokens(len(l.senders))
	l.parts.expect(queued{kind: itemMessage, channel: b.channel, payload: b.token}, tokens)
	states := make([]serverState, len(l.senders))
	err := cmp.Or(inParallel(l.senders, func(s *sender) (err error) {
		i := slices.Index(l.senders, s)
		states[i], err = l.sendCopy(ctx, s, b, tokens[i])
		return err
	})...)
	if err != nil {
		return serverState{}, err
	}
	p, err := l.checkPlan(ctx, began)
	state := serverState{published: true, unordered: true, refused: p.outside}
	for _, s := range states {
		state.weaken(s.refused)
		state.published = state.published && s.published
	}
	state.replicated = state.refused != nil
	state.weaken(p.warning)
	return state, err
}

// sendCopy publishes a copy of a beat at a sender, and then checks its link.
func (l *clusterLink) sendCopy(ctx context.Context, s *sender, b beat,
	token string) (state serverState, err error) {
	publish := l.cluster.cfg.publishCommand()
	commands := []args{{publish, b.channel + s.to.tag, token}}
	if s.id != s.to.id {
		commands = append(commands, args{"CLUSTER", "LINKS"})
	} else if b.mark != "" && s.to == l.receivers[0] {
		commands = append(commands, args{publish, b.markChannel + s.to.tag, b.mark})
	}
	replies, err := l.cluster.pool.ask(ctx, s.addr, commands...)
	if err != nil {
		return state, fmt.Errorf("%s does not answer: %w", s.addr, err)
	}
	err = state.setPublished(explainRedirect(s.addr, replies[0].Err()))
	if err != nil || s.id == s.to.id {
		return state, err
	}
	switch created, err := s.readCreated(replies[1]); {
	case isForbidden(err):
		state.weaken(fmt.Errorf("%s refuses CLUSTER LINKS, so a loss between two heartbeats stays "+
			"unnoticed; grant +cluster|links (Redis 7); if a managed service forbids it, use a database "+
			"without cluster mode: %w", s.addr, err))
	case err != nil:
		return state, err
	case created != s.created:
		return state, &attachmentError{CauseLink,
			fmt.Errorf("the cluster link from %s to %s is new, so events may be lost", s.addr, s.to.addr)}
	}
	return state, nil
}

// checkPlan returns an error if the link would have other servers now.
func (l *clusterLink) checkPlan(ctx context.Context, after time.Time) (plan, error) {
	t, err := l.cluster.survey(ctx, after)
	if err != nil {
		return plan{}, err
	}
	p, err := l.cluster.plan(t, l.conn, l.receivers[0].id)
	if err == nil && !slices.EqualFunc(p.groups, l.groups, group.equal) {
		err = topologyError("the servers of the cluster or their slots have changed")
	}
	return p, err
}

// Subscribe implements [link]. Each receiver has a beat channel, and the first has the marks.
func (l *clusterLink) Subscribe(ctx context.Context, channels ...string) error {
	to := l.receivers
	switch tenant, _, _ := l.names.parse(channels[0]); tenant {
	case beatTenant:
	case markTenant:
		to = to[:1]
	default:
		return l.receiverOf(tenant).Subscribe(ctx, channels...)
	}
	tagged := make([]string, len(to))
	for i, r := range to {
		tagged[i] = channels[0] + r.tag
	}
	l.parts.expect(queued{kind: itemSubscribed, channel: channels[0]}, tagged)
	for i, r := range to {
		if err := r.Subscribe(ctx, tagged[i]); err != nil {
			return err
		}
	}
	return nil
}

func (l *clusterLink) Unsubscribe(ctx context.Context, channels ...string) error {
	tenant, _, _ := l.names.parse(channels[0])
	return l.receiverOf(tenant).Unsubscribe(ctx, channels...)
}

func (l *clusterLink) receiverOf(tenant string) *receiver {
	slot := slotOf(tenant)
	for _, r := range l.receivers[1:] {
		if slices.ContainsFunc(r.slots, slotRange{slot, slot}.overlaps) {
			return r
		}
	}
	return l.receivers[0]
}

func (l *clusterLink) Ping(ctx context.Context, token string) error {
	tokens := newTokens(len(l.receivers))
	l.parts.expect(queued{kind: itemPong, payload: token}, tokens)
	for i, r := range l.receivers {
		if err := r.Ping(ctx, tokens[i]); err != nil {
			return err
		}
	}
	return nil
}

// Receive implements [link]. Of a beat or PONG, it passes on only the last part.
func (l *clusterLink) Receive(ctx context.Context) (queued, error) {
	for {
		item, err := l.next(ctx)
		tenant, _, _ := l.names.parse(item.channel)
		hasParts := item.kind == itemPong ||
			(strings.HasPrefix(tenant, controlTenant) && tenant != RoundsTenant)
		if err != nil || !hasParts {
			return item, err
		}
		part := item.payload
		if item.kind == itemSubscribed {
			part = item.channel
		}
		if l.cluster.cfg.Sharded {
			item.channel, _, _ = strings.Cut(item.channel, tagStart)
		}
		if item, ok := l.parts.arrive(item, part); ok {
			return item, nil
		}
	}
}

// next returns the next item of any receiver.
func (l *clusterLink) next(ctx context.Context) (queued, error) {
	if len(l.receivers) == 1 {
		return l.receivers[0].Receive(ctx)
	}
	l.startReaders.Do(func() {
		for _, r := range l.receivers {
			l.readers.Go(func() { l.read(ctx, r) })
		}
	})
	select {
	case a := <-l.arrivals:
		return a.item, a.err
	case <-l.closed:
		return queued{}, net.ErrClosed
	}
}

func (l *clusterLink) read(ctx context.Context, r *receiver) {
	for a := (arrival{}); a.err == nil; {
		a.item, a.err = r.Receive(ctx)
		select {
		case l.arrivals <- a:
		case <-l.closed:
			return
		}
	}
}

func (l *clusterLink) Close() (err error) {
	l.closeOnce.Do(func() { close(l.closed) })
	for _, r := range l.receivers {
		err = errors.Join(err, r.Close())
	}
	l.startReaders.Do(func() {}) // none starts from now on
	l.readers.Wait()
	return err
}
