package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// ID is a random number that each start of a node creates. It distinguishes a restarted node from
// its previous start, and two nodes with the same name. Only members of the cluster know all of it,
// so nodes can use it to authenticate each other.
type ID [16]byte

func newID() (id ID) {
	_, _ = rand.Read(id[:]) // it never fails
	return id
}

// String returns the first eight hexadecimal digits, for logs and clients. They suffice to
// distinguish starts, but not to impersonate a node.
func (id ID) String() string { return hex.EncodeToString(id[:4]) }

var _ slog.LogValuer = ID{}

// LogValue implements [slog.LogValuer]. Otherwise a log in JSON would have all digits.
func (id ID) LogValue() slog.Value { return slog.StringValue(id.String()) }

// State is the phase of its life that a node announces.
type State uint8

// The states of a node, in order. States of later versions are read as Joining.
const (
	Joining State = iota // alive, but not ready to own tenants
	Ready                // may own tenants
	Leaving              // hands its tenants over before it stops
)

// String returns joining, ready, or leaving.
func (s State) String() string {
	switch s {
	case Ready:
		return "ready"
	case Leaving:
		return "leaving"
	default:
		return "joining"
	}
}

// Status is this node's observation of another member.
type Status uint8

const (
	// Alive means that the member answers this node or others.
	Alive Status = iota
	// Suspect means that this node's last probe failed, both directly and through other members. The
	// member can still refute the suspicion.
	Suspect
	// Dead means that the member disappeared without notice.
	Dead
	// Left means that the member disappeared after it announced the state Leaving.
	Left
)

// String returns alive, suspect, dead, or left.
func (s Status) String() string {
	return [...]string{"alive", "suspect", "dead", "left"}[s&3]
}

// Gone reports whether the node is no longer a member.
func (s Status) Gone() bool { return s >= Dead }

// Meta is the metadata that a node announces by gossip. It needs at most 396 of memberlist's 512
// bytes.
type Meta struct {
	// ID identifies the current start of the node.
	ID ID
	// Address is where peers and clients reach the rpc port.
	Address string
	// Zone is the availability zone, or empty.
	Zone string
	// Algorithm identifies the ring's algorithm and its settings. It is the same on all members.
	Algorithm string
	// Version is the version of the binary.
	Version string
	State   State
	// BusLive reports whether the node's connection to the bus is live.
	BusLive bool
	// TLS reports whether other nodes can call the node by https.
	TLS bool
	// Sources identifies the origin and the bus of the node.
	Sources Sources
}

// Member is a node as this node sees it.
type Member struct {
	// Name is unique in the cluster.
	Name string
	Meta

	// GossipAddress is where the member gossips, by TCP and UDP.
	GossipAddress netip.AddrPort
	Status        Status
	// Since is when this node first saw the member's current ID, State, and Status. It is monotonic.
	Since time.Time
	// Self is set for this node itself.
	Self bool
}

// Limits for members that died or left.
const (
	maxGone    = 256
	maxGoneAge = 24 * time.Hour
)

// memberTable is this node's view of the cluster. The delegate updates it while memberlist's lock
// is held.
type memberTable struct {
	mu       sync.Mutex
	self     Member
	others   map[string]*peerState
	watchers []chan struct{}
}

type peerState struct {
	Member
	// suspected is set by a suspicion and cleared by the next answer to a probe.
	suspected bool
	// idMismatches counts consecutive probes that another ID answered.
	idMismatches int
}

func newMemberTable(self *Member) *memberTable {
	return &memberTable{self: *self, others: make(map[string]*peerState)}
}

// list returns all members, sorted by name.
func (t *memberTable) list() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forget()
	all := make([]Member, 0, 1+len(t.others))
	all = append(all, t.self)
	for _, p := range t.others {
		all = append(all, p.Member)
	}
	slices.SortFunc(all, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// countAlive returns the number of members that are not gone, including this node.
func (t *memberTable) countAlive() (n int) {
	for _, m := range t.list() {
		if !m.Status.Gone() {
			n++
		}
	}
	return n
}

// silentPerAlive returns how many members get gossip without an answer, for each other member that
// is alive.
func (t *memberTable) silentPerAlive() int {
	silent, alive := 0, 0
	for _, m := range t.list() {
		switch {
		case m.Self:
		case m.Status == Alive:
			alive++
		case m.Status == Suspect, m.Status == Dead && time.Since(m.Since) < gossipToTheDeadTime:
			silent++
		}
	}
	if alive == 0 {
		return 0
	}
	return silent / alive
}

// isAlone reports whether this node knows no other member, not even a former one.
func (t *memberTable) isAlone() bool { return len(t.list()) == 1 }

// isFull reports whether there is no room for a new member with this name.
func (t *memberTable) isFull(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.others) >= maxMembers && t.others[name] == nil
}

// knows reports whether this start of a node is a member, or was one.
func (t *memberTable) knows(name string, id ID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.others[name]
	return p != nil && p.ID == id
}

func (t *memberTable) hasReadyPeer() bool {
	return slices.ContainsFunc(t.list(), func(m Member) bool {
		return !m.Self && !m.Status.Gone() && m.State == Ready
	})
}

// addresses returns the gossip addresses of live and dead members. It omits members that left.
func (t *memberTable) addresses() (live, dead []netip.AddrPort) {
	for _, m := range t.list() {
		switch {
		case m.Self:
		case !m.Status.Gone():
			live = append(live, m.GossipAddress)
		case m.Status == Dead:
			dead = append(dead, m.GossipAddress)
		}
	}
	return live, dead
}

// isLive reports whether a member that is not gone has this gossip address.
func (t *memberTable) isLive(at netip.AddrPort) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.others {
		if p.GossipAddress == at && !p.Status.Gone() {
			return true
		}
	}
	return false
}

// watch returns a channel that receives a value at once and after each change.
func (t *memberTable) watch() <-chan struct{} {
	ch := make(chan struct{}, 1)
	ch <- struct{}{}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.watchers = append(t.watchers, ch)
	return ch
}

// change calls f with the lock held. If f returns true, it signals the watchers.
func (t *memberTable) change(f func() bool) bool {
	t.mu.Lock()
	changed := f()
	watchers := t.watchers
	t.mu.Unlock()
	if changed {
		for _, ch := range watchers {
			wakeup.Poke(ch)
		}
	}
	return changed
}

func (t *memberTable) selfMeta() Meta {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.self.Meta
}

// updateSelf reports whether f changed anything.
func (t *memberTable) updateSelf(f func(*Member)) bool {
	return t.change(func() bool {
		before := t.self
		f(&t.self)
		if t.self.State != before.State {
			t.self.Since = time.Now()
		}
		return t.self != before
	})
}

// alive records an alive message that memberlist accepted.
func (t *memberTable) alive(name string, at netip.AddrPort, meta *Meta) {
	t.change(func() bool {
		p := t.others[name]
		if p == nil {
			p = &peerState{Member: Member{Name: name, Status: Dead}}
			t.others[name] = p
		}
		before := p.Member
		p.Meta, p.GossipAddress, p.idMismatches = *meta, at, 0
		p.setStatus(Alive)
		if before.ID != p.ID || before.State != p.State {
			p.Since = time.Now()
		}
		return before != p.Member
	})
}

// removed records that memberlist removed a member. memberlist does not say whether the member left
// or died; the member's last state does.
func (t *memberTable) removed(name string) (died bool) {
	t.update(name, func(p *peerState) {
		p.idMismatches = 0
		if died = p.State != Leaving; died {
			p.setStatus(Dead)
		} else {
			p.setStatus(Left)
		}
	})
	return died
}

// suspect records a failed probe.
func (t *memberTable) suspect(name string) {
	t.update(name, func(p *peerState) {
		p.suspected = true
		if p.Status == Alive {
			p.setStatus(Suspect)
		}
	})
}

// refuted records that a suspect refuted the suspicion under the same ID.
func (t *memberTable) refuted(name string, id ID) {
	t.update(name, func(p *peerState) {
		if p.Status == Suspect && p.idMismatches == 0 && p.ID == id {
			p.setStatus(Alive)
		}
	})
}

// answered records the ID that answered a probe of the member. It reports whether the member was
// suspected since its previous answer.
//
// memberlist compares only names. If a rejected node runs at the address of a former member,
// memberlist keeps that member alive. So another ID counts as a death, but only the second time:
// the first answer may arrive before the alive message of a restarted member.
func (t *memberTable) answered(name string, id ID) (wasSuspected bool) {
	t.update(name, func(p *peerState) {
		if p.Status.Gone() && p.idMismatches == 0 {
			return // a late answer of a member that memberlist has removed
		}
		if id == (ID{}) || id == p.ID {
			wasSuspected, p.suspected, p.idMismatches = p.suspected, false, 0
			p.setStatus(Alive)
			return
		}
		p.idMismatches++
		p.setStatus(min(Alive+Status(p.idMismatches), Dead))
	})
	return wasSuspected
}

// update calls f if the member is known.
func (t *memberTable) update(name string, f func(*peerState)) {
	t.change(func() bool {
		p := t.others[name]
		if p == nil {
			return false
		}
		before := p.Status
		f(p)
		return p.Status != before
	})
}

func (p *peerState) setStatus(s Status) {
	if p.Status != s {
		p.Status, p.Since = s, time.Now()
	}
}

// forget drops members that have been gone for maxGoneAge, and the oldest beyond maxGone.
func (t *memberTable) forget() {
	maps.DeleteFunc(t.others, func(_ string, p *peerState) bool {
		return p.Status.Gone() && time.Since(p.Since) > maxGoneAge
	})
	if len(t.others) <= maxGone {
		return
	}
	var gone []*peerState
	for _, p := range t.others {
		if p.Status.Gone() {
			gone = append(gone, p)
		}
	}
	slices.SortFunc(gone, func(a, b *peerState) int { return b.Since.Compare(a.Since) })
	for _, p := range gone[min(maxGone, len(gone)):] {
		delete(t.others, p.Name)
	}
}
