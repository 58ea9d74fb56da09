package subscriber

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// subscriptionsModel calls subscriptions as Follow, the writer, the server, and the dispatcher do,
// one step at a time in any order.
type subscriptionsModel struct {
	*subscriptions

	replies    []string           // on their way, by tenant
	kinds      []itemKind         // of these replies
	forbidden  string             // a tenant outside the ACL
	server     map[streamKey]bool // the channels at the server, after those replies
	wanted     map[string]bool
	unreported map[string]bool // followed without a confirmation since then
}

func newTestSubscriptions(channels int) *subscriptions {
	topics := strings.Split("abcdefghij"[:channels], "")
	return newSubscriptions(topics, make(chan struct{}, 1), make(chan struct{}, 1))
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
	for _, topic := range c.unsubscribe {
		if m.wanted[c.tenant] && slices.Contains(*m.topics, topic) {
			t.Fatalf("%s: left the topic %s, which stays", c.tenant, topic)
		}
		delete(m.server, streamKey{c.tenant, topic})
		m.replies, m.kinds = append(m.replies, c.tenant), append(m.kinds, itemUnsubscribed)
	}
	for _, topic := range c.subscribe {
		kind := itemDenied
		if m.forbidden != c.tenant {
			kind = itemSubscribed
			m.server[streamKey{c.tenant, topic}] = true
		}
		m.replies, m.kinds = append(m.replies, c.tenant), append(m.kinds, kind)
	}
}

func (m *subscriptionsModel) isSubscribed(tenant string) bool {
	isMissing := func(topic string) bool { return !m.server[streamKey{tenant, topic}] }
	return !slices.ContainsFunc(*m.topics, isMissing)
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
	if !m.wanted[tenant] || !m.isSubscribed(tenant) {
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
	m.reset()
	m.replies, m.kinds, m.server = nil, nil, map[streamKey]bool{}
	for tenant := range m.wanted {
		m.unreported[tenant] = true
	}
}

func (m *subscriptionsModel) replaceTopics(t *rapid.T) {
	topics := rapid.StringMatching("[a-d]{1,4}").Draw(t, "topics")
	m.resubscribe(distinct(strings.Split(topics, "")))
	for tenant := range m.wanted {
		m.unreported[tenant] = true
	}
	if len(m.wanted) > 0 && m.allConfirmed() {
		t.Fatal("no tenant blocks the proofs")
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
	if want := len(m.wanted) * len(*m.topics); len(m.server) != want || m.channels() != want {
		t.Fatalf("the server has %v, and %d channels are counted, want %d", m.server, m.channels(), want)
	}
	for tenant := range m.wanted {
		if !m.isSubscribed(tenant) {
			t.Fatalf("%s is not subscribed", tenant)
		}
	}
}

func TestSubscriptionsConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &subscriptionsModel{
			subscriptions: newTestSubscriptions(3),
			server:        map[streamKey]bool{}, wanted: map[string]bool{}, unreported: map[string]bool{},
		}
		t.Repeat(map[string]func(*rapid.T){
			"follow": m.follow, "unfollow": m.unfollow, "write": m.write, "receive": m.receive,
			"repeat confirmation": m.repeatConfirmation, "reconnect": m.reconnect,
			"replace topics": m.replaceTopics,
			"forbid":         func(t *rapid.T) { m.forbidden = drawTenant(t) },
			"retry":          func(*rapid.T) { m.retryDenied() },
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
	if c, ok := s.next(); !ok || len(c.unsubscribe) != 1 {
		t.Errorf("command %v after endConfirm, want UNSUBSCRIBE", c)
	}
}
