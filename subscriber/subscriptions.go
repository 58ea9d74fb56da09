package subscriber

import (
	"slices"
	"strings"
	"sync"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// subscriptions compares the tenants that a connection should follow with the commands that it has
// sent. Follow and Unfollow change what is wanted, the attachment's writer takes the commands that
// are due, and its dispatcher counts the replies. It outlives the attachments.
//
// A tenant costs its name and a map entry, but no channel names.
type subscriptions struct {
	// commandsDue pokes the writer, wake the dispatcher.
	commandsDue, wake chan<- struct{}

	mu      sync.Mutex
	topics  *[]string // of each tenant, 1 to maxCommandChannels
	tenants map[string]subscription
	// dirty lists tenants that may need a command, toConfirm those whose confirmation must be
	// repeated. A tenant is at most once in each.
	dirty, toConfirm []string
	// denied has the tenants with that flag.
	denied map[string]struct{}
	// pendingReplies is the sum of all pending.
	pendingReplies int
	// unconfirmed is the number of subscriptions with blocksProofs.
	unconfirmed int
	// subscribed is the number of confirmed subscriptions.
	subscribed int
	// confirming is the tenant whose confirmation is being handled. Until that ends, no command is
	// sent for it, so that the confirmation stays true.
	confirming string
}

// subscription is the state of one tenant on a connection.
type subscription struct {
	topics  *[]string // of its last command if that was SUBSCRIBE, and else nil
	pending int32     // replies to its commands that have not arrived
	flags   flags
}

type flags uint8

const (
	wanted        flags = 1 << iota // it is followed
	subscribeSent                   // its last command was SUBSCRIBE, and needs no repetition
	inDirty                         // it is in dirty
	inToConfirm                     // it is in toConfirm
	// blocksProofs: it was followed at the last reset or resubscribe, and is not confirmed yet.
	blocksProofs
	denied // the server has refused its last SUBSCRIBE
)

func (s subscription) has(f flags) bool { return s.flags&f != 0 }

// confirmed reports whether the server has subscribed all channels (C1).
func (s subscription) confirmed() bool {
	return s.pending == 0 && s.has(subscribeSent) && !s.has(denied)
}

// needsCommand reports whether the last command is no longer right.
func (s subscription) needsCommand() bool {
	if s.has(wanted) {
		return !s.has(subscribeSent)
	}
	return s.topics != nil
}

func newSubscriptions(topics []string, commandsDue, wake chan<- struct{}) *subscriptions {
	return &subscriptions{
		topics: &topics, commandsDue: commandsDue, wake: wake, tenants: make(map[string]subscription),
		denied: make(map[string]struct{}),
	}
}

func (r *subscriptions) follow(tenant string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, ok := r.tenants[tenant]
	if !ok {
		tenant = strings.Clone(tenant) // it may be part of a large request
	}
	s.flags |= wanted
	if s.confirmed() && !s.has(inToConfirm) {
		s.flags |= inToConfirm
		r.toConfirm = append(r.toConfirm, tenant)
		wakeup.Poke(r.wake)
	}
	r.tenants[tenant] = r.markDirty(tenant, s)
}

func (r *subscriptions) unfollow(tenant string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, ok := r.tenants[tenant]
	if !ok {
		return
	}
	s.flags &^= wanted
	r.put(tenant, r.markDirty(tenant, r.unblockProofs(s)))
}

// markDirty adds the tenant to dirty if it needs a command.
func (r *subscriptions) markDirty(tenant string, s subscription) subscription {
	if s.needsCommand() && !s.has(inDirty) {
		s.flags |= inDirty
		r.dirty = append(r.dirty, tenant)
		wakeup.Poke(r.commandsDue)
	}
	return s
}

func (r *subscriptions) unblockProofs(s subscription) subscription {
	if s.has(blocksProofs) {
		s.flags &^= blocksProofs
		r.unconfirmed--
	}
	return s
}

// put stores a subscription, or deletes it if it is empty.
func (r *subscriptions) put(tenant string, s subscription) {
	if r.tenants[tenant].confirmed() {
		r.subscribed--
	}
	if s.confirmed() {
		r.subscribed++
	}
	if s.pending == 0 && s.flags&^denied == 0 {
		delete(r.denied, tenant)
		delete(r.tenants, tenant)
		return
	}
	r.tenants[tenant] = s
}

// reset starts an attachment. Nothing is subscribed, and every followed tenant needs a command and
// blocks proofs.
func (r *subscriptions) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subscribed = 0
	clear(r.denied)
	old := r.tenants
	r.tenants = make(map[string]subscription, len(old))
	r.dirty, r.toConfirm, r.pendingReplies = nil, nil, 0
	for tenant, s := range old {
		if s.has(wanted) {
			r.tenants[tenant] = subscription{flags: wanted | inDirty | blocksProofs}
			r.dirty = append(r.dirty, tenant)
		}
	}
	r.unconfirmed = len(r.tenants)
	wakeup.Poke(r.commandsDue)
}

// resubscribe replaces the topics within an attachment. As after a reset, every followed tenant
// needs a command and blocks proofs. But the channels that stay lose no message, because a repeated
// SUBSCRIBE changes nothing at the server.
func (r *subscriptions) resubscribe(topics []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.topics = &topics
	for tenant, s := range r.tenants {
		if s.has(wanted) && !s.has(blocksProofs) {
			s.flags |= blocksProofs
			r.unconfirmed++
		}
		s.flags &^= subscribeSent
		r.put(tenant, r.markDirty(tenant, s))
	}
}

// command unsubscribes from some topics of a tenant, and then subscribes to all of them or to none.
// Each tenant has its own, because Redis refuses a whole command for one forbidden channel, or for
// two slots.
type command struct {
	tenant                 string
	unsubscribe, subscribe []string
}

// next returns the next command and counts it as sent. It returns false if none is due. commandsDue
// is poked when that changes.
func (r *subscriptions) next() (command, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for n := len(r.dirty); n > 0 && r.pendingReplies < replyWindow; n-- {
		tenant := r.dirty[0]
		r.dirty = r.dirty[1:]
		if tenant == r.confirming {
			r.dirty = append(r.dirty, tenant)
			continue
		}
		s := r.tenants[tenant]
		s.flags &^= inDirty
		if !s.needsCommand() {
			r.put(tenant, s)
			continue
		}
		c, before := command{tenant: tenant}, s.topics
		s.topics = nil
		s.flags &^= subscribeSent
		if s.has(wanted) {
			s.topics = r.topics
			s.flags |= subscribeSent
			c.subscribe = *r.topics
		}
		if before != nil {
			stays := func(topic string) bool { return hasTopic(c.subscribe, topic) }
			c.unsubscribe = slices.DeleteFunc(slices.Clone(*before), stays)
		}
		replies := len(c.unsubscribe) + len(c.subscribe)
		s.pending += int32(replies)
		r.pendingReplies += replies
		r.put(tenant, s)
		return c, true
	}
	return command{}, false
}

// hasTopic searches sorted topics.
func hasTopic(topics []string, topic string) bool {
	_, found := slices.BinarySearch(topics, topic)
	return found
}

// outcome is the meaning of a subscription reply.
type outcome struct {
	// expected is false if no command explains the reply.
	expected bool
	// confirmed obliges the caller to handle the confirmation, and then to call endConfirm.
	confirmed bool
	// wasDenied is the state of the tenant before the reply.
	wasDenied bool
}

// reply counts a subscription reply.
func (r *subscriptions) reply(tenant string, kind itemKind) outcome {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, found := r.tenants[tenant]
	if !found || s.pending == 0 {
		return outcome{}
	}
	o := outcome{expected: true, wasDenied: s.has(denied)}
	s.pending--
	if r.pendingReplies--; r.pendingReplies == replyWindow-1 {
		wakeup.Poke(r.commandsDue)
	}
	switch kind {
	case itemDenied:
		s = r.unblockProofs(s)
		s.flags |= denied
		r.denied[tenant] = struct{}{}
	case itemSubscribed:
		s.flags &^= denied
		delete(r.denied, tenant)
	}
	if s.confirmed() {
		s = r.unblockProofs(s)
		o.confirmed = s.has(wanted)
	}
	r.put(tenant, s)
	if o.confirmed {
		r.confirming = tenant
	}
	return o
}

// maxDeniedRetries limits the denied tenants that are subscribed again at once.
const maxDeniedRetries = 1000

// retryDenied makes commands due for denied tenants, because the ACL may have changed.
func (r *subscriptions) retryDenied() {
	tenants, _ := r.deniedTenants(maxDeniedRetries)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, tenant := range tenants {
		if s := r.tenants[tenant]; s.pending == 0 && s.has(denied) {
			s.flags &^= subscribeSent
			r.put(tenant, r.markDirty(tenant, s))
		}
	}
}

// deniedTenants returns up to limit denied tenants, chosen at random, and the number of all.
func (r *subscriptions) deniedTenants(limit int) (tenants []string, all int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for tenant := range r.denied {
		if len(tenants) == limit {
			break
		}
		tenants = append(tenants, tenant)
	}
	return tenants, len(r.denied)
}

// nextToConfirm returns the next tenant whose confirmation must be repeated. If ok is true, the
// caller must handle the confirmation and then call endConfirm.
func (r *subscriptions) nextToConfirm() (tenant string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.toConfirm) > 0 && !ok {
		tenant, r.toConfirm = r.toConfirm[0], r.toConfirm[1:]
		s := r.tenants[tenant]
		s.flags &^= inToConfirm
		ok = s.confirmed() && s.has(wanted)
		r.put(tenant, s)
	}
	if ok {
		r.confirming = tenant
	}
	return tenant, ok
}

func (r *subscriptions) endConfirm() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.confirming = ""
	if len(r.dirty) > 0 {
		wakeup.Poke(r.commandsDue)
	}
}

func (r *subscriptions) follows(tenant string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tenants[tenant].has(wanted)
}

// isConfirmed reports whether the tenant is followed and all of its channels are confirmed.
func (r *subscriptions) isConfirmed(tenant string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.tenants[tenant]
	return s.has(wanted) && s.confirmed()
}

// allConfirmed reports whether no tenant blocks proofs.
func (r *subscriptions) allConfirmed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unconfirmed == 0
}

// channels returns the number of channels of the confirmed tenants.
func (r *subscriptions) channels() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.subscribed * len(*r.topics)
}

// len returns the number of tenants that are followed or still being unsubscribed.
func (r *subscriptions) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.tenants)
}
