package subscriber

import (
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

// subscriptionsModel calls subscriptions as Follow, the writer, the server, and the dispatcher do,
// one step at a time in any order.
type subscriptionsModel struct {
	*subscriptions

	replies    []string        // on their way, by tenant
	kinds      []itemKind      // of these replies
	forbidden  string          // a tenant outside the ACL
	subscribed map[string]bool // at the server, after those replies
	wanted     map[string]bool
	unreported map[string]bool // followed without a confirmation since then
}

const modelChannels = 3

func newTestSubscriptions(channels int) *subscriptions {
	return newSubscriptions(channels, make(chan struct{}, 1), make(chan struct{}, 1))
}

func drawTenant(t *rapid.T) string { return rapid.StringMatching("[a-e]").Draw(t, "tenant") }

func (m *subscriptionsModel) follow(t *rapid.T) {
	tenant := drawTenant(t)
	m.subscriptions.follow(tenant)
	m.wanted[tenant], m.unreported[tenant] = true, true
}

func (m *subscriptionsModel) unfollow(t *rapid.T) {
	tenant := drawTenant(t)
	m.subscriptions.unfollow(tenant)
	delete(m.wanted, tenant)
	delete(m.unreported, tenant)
}

func (m *subscriptionsModel) write(t *rapid.T) {
	c, ok := m.next()
	if !ok {
		return
	}
	kind := itemUnsubscribed
	switch {
	case c.subscribe && m.subscribed[c.tenant]:
		t.Fatalf("%s: subscribed twice", c.tenant)
	case c.subscribe && m.forbidden == c.tenant:
		kind = itemDenied
	case c.subscribe:
		kind = itemSubscribed
	}
	m.subscribed[c.tenant] = kind == itemSubscribed
	for range modelChannels {
		m.replies, m.kinds = append(m.replies, c.tenant), append(m.kinds, kind)
	}
}

func (m *subscriptionsModel) receive(t *rapid.T) {
	if len(m.replies) == 0 {
		if m.reply("a", itemSubscribed).expected {
			t.Fatal("accepted a reply without a command")
		}
		return
	}
	tenant := m.replies[0]
	o := m.reply(tenant, m.kinds[0])
	m.replies, m.kinds = m.replies[1:], m.kinds[1:]
	if !o.expected {
		t.Fatalf("%s: did not expect the reply to its command", tenant)
	}
	if o.confirmed {
		m.confirm(t, tenant)
	}
}

func (m *subscriptionsModel) confirm(t *rapid.T, tenant string) {
	if !m.wanted[tenant] || !m.subscribed[tenant] {
		t.Fatalf("%s: confirmed, but not followed or not subscribed", tenant)
	}
	if slices.Contains(m.replies, tenant) {
		t.Fatalf("%s: confirmed before all replies arrived", tenant)
	}
	delete(m.unreported, tenant)
	m.endConfirm()
}

func (m *subscriptionsModel) repeatConfirmation(t *rapid.T) {
	if tenant, ok := m.nextToConfirm(); ok {
		m.confirm(t, tenant)
	}
}

func (m *subscriptionsModel) reconnect(*rapid.T) {
	m.reset(modelChannels)
	m.replies, m.kinds, m.subscribed = nil, nil, map[string]bool{}
	for tenant := range m.wanted {
		m.unreported[tenant] = true
	}
}

// finish runs everything that is due, and checks that the server follows exactly the wanted
// tenants.
func (m *subscriptionsModel) finish(t *rapid.T) {
	m.forbidden = ""
	for range 20 {
		m.retryDenied()
		m.write(t)
		for len(m.replies) > 0 {
			m.receive(t)
		}
		m.repeatConfirmation(t)
	}
	if len(m.unreported) > 0 || m.pendingReplies != 0 || !m.allConfirmed() ||
		len(m.dirty)+len(m.toConfirm)+len(m.denied) > 0 {
		t.Fatalf("not finished: no confirmation of %v, %+v", m.unreported, m.subscriptions)
	}
	if m.len() != len(m.wanted) {
		t.Fatalf("%d subscriptions for %d tenants", m.len(), len(m.wanted))
	}
	for tenant := range m.wanted {
		if !m.subscribed[tenant] {
			t.Fatalf("%s is not subscribed", tenant)
		}
	}
}

func TestSubscriptionsConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &subscriptionsModel{
			subscriptions: newTestSubscriptions(modelChannels),
			subscribed:    map[string]bool{}, wanted: map[string]bool{}, unreported: map[string]bool{},
		}
		t.Repeat(map[string]func(*rapid.T){
			"follow": m.follow, "unfollow": m.unfollow, "write": m.write, "receive": m.receive,
			"repeat confirmation": m.repeatConfirmation, "reconnect": m.reconnect,
			"forbid": func(t *rapid.T) { m.forbidden = drawTenant(t) },
			"retry":  func(*rapid.T) { m.retryDenied() },
		})
		m.finish(t)
	})
}

func TestPendingRepliesAreLimited(t *testing.T) {
	s := newTestSubscriptions(10)
	for i := range 10_000 {
		s.follow(strconv.Itoa(i))
	}
	for more := true; more; {
		_, more = s.next()
	}
	if s.pendingReplies != replyWindow {
		t.Errorf("%d replies are pending, want %d", s.pendingReplies, replyWindow)
	}
}

func TestNoCommandWhileConfirming(t *testing.T) {
	s := newTestSubscriptions(1)
	s.follow("a")
	s.next()
	if !s.reply("a", itemSubscribed).confirmed {
		t.Fatal("not confirmed")
	}
	s.unfollow("a")
	if c, ok := s.next(); ok {
		t.Errorf("command %v before endConfirm", c)
	}
	s.endConfirm()
	if c, ok := s.next(); !ok || c.subscribe {
		t.Errorf("command %v after endConfirm, want UNSUBSCRIBE", c)
	}
}
