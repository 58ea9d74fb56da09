package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// joiner contacts seeds and lost members, in one sweep after another.
type joiner struct {
	cfg       *Config
	log       *slog.Logger
	metrics   *metrics
	members   *memberTable
	transport *transport
	schedule  *joinSchedule
	seeds     *seedWatch
	name      *nameClaim
	join      joinFunc
	random    *rand.Rand
	tried     chan struct{}  // closed after the first sweep
	attempts  sync.WaitGroup // may outlast run; they end when the transport is shut down

	hasJoined, hasWarned bool // for the log
}

// joinFunc is [memberlist.Memberlist.Join].
type joinFunc func(addresses []string) (int, error)

func newJoiner(c *Cluster, join joinFunc) *joiner {
	return &joiner{
		cfg: &c.cfg, log: c.cfg.Logger, metrics: c.metrics, members: c.members, transport: c.transport,
		schedule: c.schedule, name: c.name, join: join, tried: make(chan struct{}),
		random: rand.New(c.cfg.Random), seeds: c.seeds,
	}
}

func (j *joiner) run(ctx context.Context) {
	defer time.AfterFunc(ownsNameAfter, j.name.claim).Stop()
	for isFirst := true; ; isFirst = false {
		wait := j.sweep(ctx)
		if ctx.Err() != nil {
			return
		}
		if isFirst {
			close(j.tried)
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-j.schedule.wake:
			// Members that were lost together are contacted together.
			timer.Reset(gossipInterval)
			select {
			case <-timer.C:
			case <-ctx.Done():
			}
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// sweep contacts all current targets. It returns the wait until the next sweep.
func (j *joiner) sweep(ctx context.Context) (wait time.Duration) {
	recheck, extra := j.schedule.beginSweep()
	if owner, taken := j.name.beginSweep(); taken {
		recheck, extra = true, append(extra, owner)
	}
	seeds, unresolved := j.resolveSeeds(ctx)
	targets := j.targets(seeds, recheck, extra)
	errs, err := j.contact(ctx, targets)
	if ctx.Err() != nil {
		return 0
	}
	j.recordSeeds(seeds, targets, errs, unresolved)
	reached := len(targets) - len(errs)
	if j.members.isAlone() {
		reached = 0 // a load balancer has connected this node to itself
	}
	j.logSweep(reached, errors.Join(unresolved, err))
	j.name.endSweep(reached > 0)
	failed := unresolved != nil || reached < len(targets)
	return j.schedule.endSweep(reached > 0, failed, j.cfg.RejoinInterval, j.random)
}

// logSweep logs the first success and the first failure before it, not each sweep.
func (j *joiner) logSweep(reached int, err error) {
	switch {
	case len(j.cfg.Join) == 0 || j.hasJoined:
	case reached > 0:
		j.log.Info("cluster joined", "seeds", reached)
		j.hasJoined = true
	case err != nil && !j.hasWarned && !strings.Contains(err.Error(), awaitsGreeting):
		j.log.Warn("cannot reach any seed, retrying", "seeds", len(j.cfg.Join),
			"error", excerpt(err.Error()))
		j.hasWarned = true
	}
}

// contact tries all targets, maxConcurrentJoins at a time. It returns the error of each that
// failed, and the last one. It skips a waiting target that an earlier exchange has made a live
// member. Each exchange carries all members, and the seeds may be the whole cluster.
func (j *joiner) contact(ctx context.Context,
	targets []netip.AddrPort) (failed map[netip.AddrPort]error, last error) {
	type result struct {
		at  netip.AddrPort
		err error
	}
	results := make(chan result, len(targets))
	slots := make(chan struct{}, maxConcurrentJoins)
	live, _ := j.members.addresses()
	for _, at := range targets {
		optional := len(targets) > maxConcurrentJoins && !slices.Contains(live, at)
		j.attempts.Go(func() {
			select {
			case slots <- struct{}{}:
				if optional && j.members.isLive(at) {
					results <- result{at, nil}
				} else {
					results <- result{at, j.attempt(at)}
				}
				<-slots
			case <-ctx.Done():
			}
		})
	}
	failed = make(map[netip.AddrPort]error)
	for range targets {
		select {
		case r := <-results:
			if r.err != nil {
				failed[r.at] = r.err
				last = r.err
			}
		case <-ctx.Done():
			return failed, last
		}
	}
	return failed, last
}

func (j *joiner) attempt(at netip.AddrPort) error {
	_, err := j.join([]string{at.String()})
	outcome := joinReached
	switch {
	case err != nil && strings.Contains(err.Error(), errIncompatible.Error()):
		outcome = joinRefused
	case err != nil:
		outcome = joinUnreachable
	}
	j.metrics.joins.WithLabelValues(outcome).Inc()
	if err == nil && !j.members.isLive(at) {
		j.schedule.reachedBalancer()
	}
	return err
}

// targets returns the addresses to contact: seeds that are not live members, some members that
// died, the extra addresses and, with recheck, some live members.
func (j *joiner) targets(seeds []netip.AddrPort, recheck bool,
	extra []netip.AddrPort) []netip.AddrPort {
	live, dead := j.members.addresses()
	isLive := make(map[netip.AddrPort]bool)
	for _, at := range live {
		isLive[at] = true
	}
	var targets []netip.AddrPort
	seen := make(map[netip.AddrPort]bool)
	add := func(all []netip.AddrPort, except map[netip.AddrPort]bool) {
		for _, at := range all {
			if !seen[at] && !except[at] && !j.transport.isSelf(at) {
				seen[at] = true
				targets = append(targets, at)
			}
		}
	}
	// Nodes that start together begin with different seeds.
	seeds = j.sample(slices.Clone(seeds), len(seeds))
	if !j.seeds.needsAll() {
		seeds = j.ownShare(seeds, len(live))
	}
	add(seeds, isLive)
	add(j.ownShare(j.sample(dead, maxDeadPerSweep), len(live)), isLive)
	add(extra, nil)
	if some := j.sample(live, maxDeadPerSweep); recheck && len(some) > 0 {
		add(some[:1], nil)
		add(j.ownShare(some[1:], len(live)), nil)
	}
	return targets
}

// resolveSeeds resolves all seeds concurrently. It returns the addresses that it found even if some
// lookups fail.
func (j *joiner) resolveSeeds(ctx context.Context) (all []netip.AddrPort, failed error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	found := make([][]netip.AddrPort, len(j.cfg.Join))
	errs := make([]error, len(j.cfg.Join))
	var wg sync.WaitGroup
	for i, seed := range j.cfg.Join {
		wg.Go(func() { found[i], errs[i] = resolver(j.cfg.Resolve).all(ctx, seed) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			j.metrics.joins.WithLabelValues(joinUnresolved).Inc()
			errs[i] = fmt.Errorf("resolve %s: %w", j.cfg.Join[i], err)
		}
		all = append(all, found[i]...)
	}
	return all, errors.Join(errs...)
}

// ownShare returns a random part of addresses that all live members want to contact, so that about
// maxCallers of them contact each. Otherwise a node that was only slow would get a full exchange
// from every member, and that work would make further nodes look dead.
func (j *joiner) ownShare(all []netip.AddrPort, live int) []netip.AddrPort {
	return slices.DeleteFunc(all, func(netip.AddrPort) bool {
		return j.random.IntN(live+1) >= maxCallers
	})
}

// sample returns up to n random addresses. It changes the order of all.
func (j *joiner) sample(all []netip.AddrPort, n int) []netip.AddrPort {
	j.random.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
	return all[:min(n, len(all))]
}

const (
	// minBackoff is the wait after the first failed sweep. It doubles with each further failure.
	minBackoff = 500 * time.Millisecond
	// maxFirstJoinWait is the longest wait of a node that has not reached anyone yet.
	maxFirstJoinWait = 5 * time.Second
	// For recentLoss after a death, the longest wait is a third of RejoinInterval.
	recentLoss = 10 * time.Minute
	// conflictSweeps is the number of recheck sweeps after a name conflict. If the first of the two
	// nodes is dead, they last until it is declared dead. They are granted once per conflictInterval.
	conflictSweeps   = 12
	conflictInterval = 5 * time.Minute
	// healSweeps is the number of recheck sweeps after two parts of a cluster have met. Gossip loses
	// single members now and then, and would correct that only after pushPullInterval.
	healSweeps = 2
	// contactSweeps is the number of sweeps that contact an address of contactSoon. The first answer
	// contains the state from before the member received this node's view, which may be the very
	// suspicion that the member must refute.
	contactSweeps = 2
	// balancerSweeps is the number of quick sweeps after the start if a seed is a load balancer. Each
	// connection reaches one random node, so one success may only have formed a part of the cluster.
	balancerSweeps = 30
	// maxDeadPerSweep limits the dead members that a sweep contacts, and also the live ones.
	maxDeadPerSweep    = 8
	maxConcurrentJoins = 16
	maxCallers         = 10 // see ownShare
)

// joinSchedule decides when the next sweep starts, and whether it rechecks live members. The
// delegate updates it while memberlist's lock is held.
type joinSchedule struct {
	wake chan struct{} // signals that the next sweep should start soon

	mu            sync.Mutex
	backoff       time.Duration // the wait after the next failed sweep
	rechecksLeft  int           // the next sweeps follow quickly and contact live members, too
	recheckedAt   time.Time     // when recheck last granted sweeps
	lastLoss      time.Time
	extra         map[netip.AddrPort]int // addresses to contact, and in how many sweeps
	everReached   bool
	reachedNobody bool // since the start or the last loss
	hasBalancer   bool // a target has answered, but is not the address of a member
	sweeps        int  // since the start
}

func newJoinSchedule() *joinSchedule {
	return &joinSchedule{
		wake: make(chan struct{}, 1), backoff: minBackoff, reachedNobody: true,
		extra: make(map[netip.AddrPort]int),
	}
}

// memberLost starts quick sweeps: a member died, or this node is cut off.
func (s *joinSchedule) memberLost() {
	s.mu.Lock()
	s.lastLoss, s.backoff, s.reachedNobody = time.Now(), minBackoff, true
	s.mu.Unlock()
	wakeup.Poke(s.wake)
}

// recheck starts recheck sweeps, unless it did so recently.
func (s *joinSchedule) recheck() {
	s.mu.Lock()
	granted := time.Since(s.recheckedAt) > conflictInterval
	if granted {
		s.recheckedAt, s.rechecksLeft = time.Now(), conflictSweeps
	}
	s.mu.Unlock()
	if granted {
		wakeup.Poke(s.wake)
	}
}

// reachedBalancer records that a target leads to a node with another address.
func (s *joinSchedule) reachedBalancer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasBalancer = true
}

// contactSoon adds an address to the next sweeps.
func (s *joinSchedule) contactSoon(at netip.AddrPort) {
	s.mu.Lock()
	if len(s.extra) < maxConcurrentJoins {
		s.extra[at] = contactSweeps
	}
	s.mu.Unlock()
	wakeup.Poke(s.wake)
}

// beginSweep returns whether the sweep rechecks live members, and the addresses of contactSoon.
func (s *joinSchedule) beginSweep() (recheck bool, extra []netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, sweeps := range s.extra {
		extra = append(extra, at)
		s.extra[at] = sweeps - 1
		if sweeps == 1 {
			delete(s.extra, at)
		}
	}
	recheck = s.rechecksLeft > 0
	s.rechecksLeft = max(0, s.rechecksLeft-1)
	return recheck, extra
}

// endSweep returns the wait until the next sweep, of which half is random.
func (s *joinSchedule) endSweep(reached, failed bool, longest time.Duration,
	random *rand.Rand) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reached && s.reachedNobody {
		s.reachedNobody, s.rechecksLeft = false, max(s.rechecksLeft, healSweeps)
	}
	if time.Since(s.lastLoss) < recentLoss {
		longest /= 3
	}
	if s.everReached = s.everReached || reached; !s.everReached {
		longest = min(longest, maxFirstJoinWait)
	}
	s.sweeps++
	wait := s.backoff
	switch {
	case len(s.extra) > 0:
		return gossipInterval
	case s.rechecksLeft > 0, s.hasBalancer && s.sweeps <= balancerSweeps:
		wait = 2 * minBackoff
	case reached || !failed:
		wait = longest
	default:
		s.backoff = min(2*s.backoff, longest)
	}
	wait = min(wait, longest)
	return wait/2 + time.Duration(random.Int64N(int64(wait/2+1)))
}

const (
	// After ownsNameAfter without a conflict, a node owns its name: any other node with the same name
	// came later.
	ownsNameAfter = 10 * time.Second
	// After quietSweeps sweeps without a conflict, the previous owner of a name has lost it, even if
	// nobody was reached.
	quietSweeps = 3
)

// nameClaim tracks whether this node owns its name, or another live node had it first. The delegate
// updates it while memberlist's lock is held.
type nameClaim struct {
	mu         sync.Mutex
	owned      bool
	taken      bool
	owner      netip.AddrPort // if taken
	conflicted bool           // in the current sweep
	quiet      int            // sweeps since the last conflict
}

// recordConflict records another node with this node's name.
func (n *nameClaim) recordConflict(other netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conflicted = true
	if !n.owned {
		n.taken, n.owner = true, other
	}
}

func (n *nameClaim) conflict() (owner netip.AddrPort, taken bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.owner, n.taken
}

func (n *nameClaim) beginSweep() (owner netip.AddrPort, taken bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conflicted = false
	return n.owner, n.taken
}

// endSweep gives the name to this node after a sweep without a conflict that reached someone, or
// after quietSweeps sweeps without a conflict.
func (n *nameClaim) endSweep(reached bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conflicted {
		n.quiet = 0
		return
	}
	n.quiet++
	if reached || n.quiet >= quietSweeps {
		n.owned, n.taken = true, false
	}
}

func (n *nameClaim) claim() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.owned = n.owned || !n.taken
}
