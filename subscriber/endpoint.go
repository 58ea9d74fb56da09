package subscriber

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cache/realtime"
	"github.com/tenantry/tenantry/cache/wakeup"
)

// endpoint is the [locator] of [ModeStandalone]: one address, which may lead to another server at
// any time.
type endpoint struct {
	cfg Config
	// cluster takes over if the server belongs to a cluster.
	cluster *cluster
}

func (e *endpoint) locate(context.Context) (route, error) {
	return routeTo(e.cfg.Addresses[0]), nil
}

func (e *endpoint) close() { e.cluster.close() }

func (e *endpoint) dial(ctx context.Context, conn int) (link, error) {
	began := time.Now()
	l, err := dialServer(ctx, e.cfg, e.cfg.Addresses[0])
	if err != nil {
		return nil, err
	}
	replies, err := l.beats.ask(ctx, hello())
	if err == nil && redis.IsAuthError(replies[0].Err()) {
		err = replies[0].Err()
	}
	if err != nil {
		_ = l.Close()
		return nil, err
	}
	mode, role, _ := readHello(replies[0])
	switch {
	case mode == string(ModeCluster):
		_ = l.Close()
		return e.cluster.dial(ctx, conn)
	case role != "" && role != roleMaster: // the name of a replica may stand for many
		return l, nil
	}
	link := &endpointLink{redisLink: l}
	link.checked.Store(&began)
	link.prompt.Store(&began)
	link.slow.Store(&began)
	return link, nil
}

// endpointLink is the link to the master to which the address led. An old master may keep its
// connections after a switch, so [Subscriber.watchAddress] checks where the address leads now.
type endpointLink struct {
	*redisLink

	// checked is the start of the last check that has returned or failed.
	checked atomic.Pointer[time.Time]
	// failure is the reason why the last check has failed, or nil.
	failure atomic.Pointer[error]
	// prompt is the start of the last beat that the link's own connection has answered quickly, and
	// slow the end of the last other one.
	prompt, slow atomic.Pointer[time.Time]
}

// Beat implements [link]. The beat takes the link's own connection, so it misses a switch since the
// last check. It proves no more than that check, plus the delay that the operator has chosen. A
// fence may miss a switch too. The marks tell an importer about that.
func (l *endpointLink) Beat(ctx context.Context, b beat) (serverState, error) {
	began := time.Now()
	state, err := l.redisLink.Beat(ctx, b)
	if ended := time.Now(); ended.Sub(began) < l.cfg.patience()/2 {
		l.prompt.Store(&began)
	} else {
		l.slow.Store(&ended)
	}
	if state.published {
		state.provesUntil = l.provesUntil()
	}
	if failure := l.failure.Load(); failure != nil {
		state.weaken(fmt.Errorf("cannot open a new connection, so a switched address stays unnoticed; "+
			"check %s: %w", suspectsOf(*failure), *failure))
	}
	return state, err
}

// suspectsOf names what may keep a new connection from working, while the open ones do.
func suspectsOf(failure error) string {
	switch {
	case redis.IsAuthError(failure):
		return "the password"
	case isTimeout(failure):
		return "the network, DNS, and redis.dial_interval"
	}
	return "maxclients and redis.dial_interval"
}

func (l *endpointLink) provesUntil() time.Time {
	checked := *l.checked.Load()
	if realtime.Slept(checked, time.Now()) > 0 { // the delay may have passed meanwhile
		return checked
	}
	return checked.Add(l.cfg.DialInterval - l.cfg.Heartbeat)
}

// noteCheck records the start of a check. Checks may overtake each other.
func (l *endpointLink) noteCheck(began time.Time) {
	for {
		last := l.checked.Load()
		if last.After(began) || l.checked.CompareAndSwap(last, &began) {
			return
		}
	}
}

// firstCheckTimeout ends a check just before the last proof ends.
func (c Config) firstCheckTimeout() time.Duration {
	return c.ProofTTL - c.Heartbeat - c.patience()/2
}

// addressCheck is a beat of an attachment that takes a new connection.
type addressCheck struct {
	attachment *attachment
	link       *endpointLink
	token      string
}

// watchAddress checks the address once in each DialInterval, until ctx ends.
func (s *Subscriber) watchAddress(ctx context.Context) {
	tick := time.NewTicker(s.cfg.DialInterval)
	defer tick.Stop()
	timedOut := false
	for {
		select {
		case <-tick.C:
			timeout := s.cfg.firstCheckTimeout()
			if timedOut { // further ones must keep pace with the proofs
				timeout = (s.cfg.ProofTTL - s.cfg.Heartbeat) / 2
			}
			timedOut = s.checkAddress(ctx, timeout)
		case <-ctx.Done():
			return
		}
	}
}

// checkAddress publishes a beat for each attachment as a new publisher would: it resolves the
// address again, and connects. If the address leads to another master now, the beats do not return.
//
// A failure says nothing about the attachments. They could not connect again either, so they go on
// with weak proofs. But a timeout may only mean that this machine or the network has stalled. It
// counts if the attachment's own connection was quick meanwhile, and checkAddress then returns
// true.
func (s *Subscriber) checkAddress(ctx context.Context, timeout time.Duration) (timedOut bool) {
	began := time.Now()
	checks := s.beginChecks(began)
	if len(checks) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	published, err := publishChecks(ctx, s.cfg, checks)
	took := time.Since(began)
	wokeLate := took > timeout+s.cfg.patience()/2
	isOwnFault := !published && took >= timeout && (wokeLate || s.cfg.isStarved())
	for _, c := range checks {
		if errors.Is(err, ErrWrongServer) {
			c.attachment.fail(CauseRole, err)
			continue
		}
		if isOwnFault { // it says nothing about the address, and gives no proof
			continue
		}
		c.link.setFailure(err)
		switch {
		case published:
			c.attachment.expectBeat(c.token, began)
		case took >= timeout && !c.link.wasQuickSince(began):
		default:
			timedOut = took >= timeout
			c.link.noteCheck(began)
			wakeup.Poke(c.attachment.echoDue) // its own beat gives the proof
		}
	}
	return timedOut
}

// wasQuickSince reports whether the link's own connection has answered a recent beat quickly, and
// none slowly since the given time.
func (l *endpointLink) wasQuickSince(t time.Time) bool {
	isRecent := time.Since(*l.prompt.Load()) < l.cfg.Heartbeat+l.cfg.patience()/2
	return isRecent && l.slow.Load().Before(t)
}

// beginChecks returns a check for each attachment that has an [endpointLink] and gets its beats.
func (s *Subscriber) beginChecks(now time.Time) (checks []addressCheck) {
	for _, c := range s.conns {
		attachment := c.current.Load()
		if attachment == nil {
			continue
		}
		link, ok := attachment.link.(*endpointLink)
		switch {
		case !ok:
		case attachment.pingProof.Load() != nil: // the server does not permit beats, but may do so later
			link.noteCheck(now)
		case attachment.beatState.Load() == beatSubscribed:
			check := addressCheck{attachment, link, token()}
			returned := func() { link.noteCheck(now) }
			attachment.beats.add(check.token, echo{sent: now, onReturn: returned})
			checks = append(checks, check)
		}
	}
	return checks
}

// publishChecks sends all checks over one new connection, and reports whether they must return.
func publishChecks(ctx context.Context, cfg Config, checks []addressCheck) (bool, error) {
	conn, err := dialConn(ctx, cfg, cfg.Addresses[0], cfg.Addresses[0], nil)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	conn.answered = true // the attachments show that the settings of TLS are right
	commands := []args{hello()}
	for _, c := range checks {
		commands = append(commands, args{"PUBLISH", c.attachment.beatChannel, c.token})
	}
	replies, err := conn.ask(ctx, commands...)
	if err != nil {
		return false, err
	}
	role, err := conn.checkRole(replies[0])
	if ignoreRefusal(err) != nil {
		return false, err
	}
	if role == roleReplica { // the name also stands for replicas, so publishers use another one
		return false, nil
	}
	for _, reply := range replies[1:] {
		if reply.Err() != nil {
			return false, reply.Err()
		}
	}
	return true, nil
}

// setFailure records the result of a check. A full server hangs up in several ways, and each new
// reason is a line in the log. So only the words of a server replace an earlier reason.
func (l *endpointLink) setFailure(err error) {
	switch {
	case err == nil:
		l.failure.Store(nil)
	case l.failure.Load() == nil, isRefusal(err):
		l.failure.Store(&err)
	}
}
