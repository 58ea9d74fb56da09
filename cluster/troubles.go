package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// Troubles returns a text for each fault that keeps a node from joining the cluster, now or after a
// restart. It does no I/O. A text names the last error, so only its beginning is constant:
//
//   - "the gossip's TCP port": a member answers by UDP, but three dials in a row have failed.
//   - "this node has reached no seed": the seeds have failed for 30 s while the node is alone, or
//     for 5 minutes while it is in a cluster.
func (c *Cluster) Troubles() []string {
	var all []string
	if text := c.closedPort.Load(); text != nil {
		all = append(all, *text)
	}
	if text := c.seeds.trouble(); text != "" {
		all = append(all, text)
	}
	return all
}

const (
	// A port counts as closed after maxFailedDials in a row, with a pause of redialPause.
	maxFailedDials = 3
	redialPause    = 5 * time.Second
	// maxPings allows for lost packets.
	maxPings = 3

	// aloneGrace lets the other nodes of a new cluster start.
	aloneGrace = 30 * time.Second
	// memberGrace lets the only seed restart, also with its machine.
	memberGrace = 5 * time.Minute
	// After shareGrace, a member contacts all seeds instead of its own share. In a large cluster, it
	// could otherwise skip the only seed that works until memberGrace is over.
	shareGrace = time.Minute
)

// pingFunc is [memberlist.Memberlist.Ping], which uses only UDP and no other member.
type pingFunc func(name string, at net.Addr) (time.Duration, error)

// watchPorts checks the address of each failed dial, until ctx ends. One closed port is enough for
// a warning, so it ignores other failures during a check.
func (c *Cluster) watchPorts(ctx context.Context, ping pingFunc) {
	for {
		select {
		case address := <-c.transport.failedDials:
			c.checkPort(ctx, address, ping)
			c.closedPort.Store(nil)
		case <-ctx.Done():
			return
		}
	}
}

// checkPort dials a member again and again, as long as only UDP reaches it. memberlist picks a
// random member for each full exchange, so it would take minutes to try the same one three times.
func (c *Cluster) checkPort(ctx context.Context, address string, ping pingFunc) {
	for dials := 1; ; dials++ {
		m, answers := c.pingMember(address, ping)
		if !answers {
			return
		}
		conn, err := c.transport.dial(memberlist.Address{Addr: address}, streamTimeout)
		if err == nil {
			_ = conn.Close()
			return
		}
		if dials >= maxFailedDials {
			text := fmt.Sprintf("the gossip's TCP port does not answer at %s (node %s), but UDP does: "+
				"%s; open port %d for TCP between all nodes, or a restarted node may stay alone",
				address, m.Name, oneLine(err.Error()), m.GossipAddress.Port())
			c.closedPort.Store(&text)
		}
		select {
		case <-time.After(redialPause):
		case <-ctx.Done():
			return
		}
	}
}

// pingMember returns the live member at a gossip address, if it answers by UDP.
func (c *Cluster) pingMember(address string, ping pingFunc) (m Member, answers bool) {
	members := c.Members()
	i := slices.IndexFunc(members, func(m Member) bool {
		return !m.Status.Gone() && m.GossipAddress.String() == address
	})
	if i < 0 {
		return Member{}, false
	}
	m = members[i]
	for range maxPings {
		if _, err := ping(m.Name, net.UDPAddrFromAddrPort(m.GossipAddress)); err == nil {
			return m, true
		}
	}
	return Member{}, false
}

// seedWatch tracks for how long the seeds have failed.
type seedWatch struct {
	join    []string // [Config.Join]
	members *memberTable

	mu         sync.Mutex
	addresses  []netip.AddrPort // of the seeds in the last sweep
	alone      bool             // no other member was live in the last sweep
	othersLeft bool             // the last member that went away left on purpose
	failure    seedFailure
}

// seedFailure is a series of sweeps in which seeds have failed. The zero value means no failure.
type seedFailure struct {
	first, last time.Time
	cause       string // the last error
}

// record takes the outcome of a sweep: the addresses of the seeds, whether one of them works, and
// the error of one that does not.
func (w *seedWatch) record(addresses []netip.AddrPort, works bool, err error) {
	alone := w.members.countAlive() == 1
	lastGone, anyGone := w.lastGone()
	w.mu.Lock()
	defer w.mu.Unlock()
	if alone != w.alone {
		w.failure = seedFailure{}
	}
	w.addresses = addresses
	w.alone = alone
	if anyGone { // the member table forgets it after a day
		w.othersLeft = lastGone.Status == Left
	}
	switch {
	case alone && w.othersLeft, !alone && works:
		w.failure = seedFailure{}
	case err != nil:
		w.failure.last = time.Now()
		w.failure.first = cmp.Or(w.failure.first, w.failure.last)
		w.failure.cause = oneLine(err.Error())
	case alone && time.Since(w.failure.last) > aloneGrace:
		// The seeds lead only to this node. One sweep does not show that: a load balancer connects a
		// node to itself now and then, even if it cannot reach the others.
		w.failure = seedFailure{}
	}
}

// lastGone returns the member that died or left most recently.
func (w *seedWatch) lastGone() (last Member, found bool) {
	for _, m := range w.members.list() {
		if m.Status.Gone() && m.Since.After(last.Since) {
			last = m
			found = true
		}
	}
	return last, found
}

// needsAll reports whether the next sweep must contact all seeds.
func (w *seedWatch) needsAll() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.failure.first.IsZero() && time.Since(w.failure.first) > shareGrace
}

// trouble returns the text for [Cluster.Troubles], or an empty one.
func (w *seedWatch) trouble() string {
	w.mu.Lock()
	addresses := w.addresses
	wasAlone := w.alone
	failure := w.failure
	w.mu.Unlock()

	grace := memberGrace
	effect := "would be alone after a restart"
	if wasAlone {
		grace = aloneGrace
		effect = "is alone"
	}
	if failure.last.Sub(failure.first) < grace {
		return ""
	}
	// Another node may have contacted this one since the last sweep.
	alone := w.members.countAlive() == 1
	if alone != wasAlone || slices.ContainsFunc(addresses, w.members.isLive) {
		return ""
	}
	return fmt.Sprintf("this node has reached no seed (%s), and %s: %s; open the gossip port for "+
		"TCP and UDP, and put a DNS name with the addresses of all nodes into cluster.join",
		oneLine(strings.Join(w.join, ", ")), effect, failure.cause)
}

// recordSeeds passes the outcome of a sweep to the seedWatch. A seed that is this node works,
// because the other nodes contact it after a restart.
func (j *joiner) recordSeeds(seeds, targets []netip.AddrPort, failed map[netip.AddrPort]error,
	unresolved error) {
	slices.SortFunc(seeds, netip.AddrPort.Compare) // so that each sweep names the same seed
	works := false
	last := unresolved
	for _, at := range seeds {
		err := failed[at]
		answered := err == nil && slices.Contains(targets, at)
		works = works || answered || j.members.isLive(at) || j.transport.isSelf(at)
		if err != nil {
			last = cmp.Or(errors.Unwrap(err), err) // memberlist wraps it in a list
		}
	}
	j.seeds.record(seeds, works, last)
}

// oneLine makes a text from outside short, valid UTF-8, and free of line breaks.
func oneLine(s string) string {
	return strings.ToValidUTF8(excerpt(strings.Join(strings.Fields(s), " ")), "")
}
