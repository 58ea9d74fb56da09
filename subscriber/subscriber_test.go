package subscriber

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// simpleEvent invalidates the key k of tenant a.
const simpleEvent = `{"eventId":"change-123","eventType":"credit-config-changed",` +
	`"tenantId":"a","data":{"key":"k"}}`

func TestHandlerReceivesEventsOfFollowedTenants(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		r.expect(t, "proof")
		s.Follow("a")
		r.expect(t, "confirmed a")
		b.send("crm:a:roles", simpleEvent)
		b.send("crm:b:roles", simpleEvent)
		b.send("other:a:roles", simpleEvent)
		r.expect(t, "event a roles k")
		s.Unfollow("a")
		b.send("crm:a:roles", simpleEvent)
		r.expect(t)
		if st := s.Status()[0]; !st.Live || st.Tenants != 0 || st.Channels != 1 {
			t.Errorf("status %+v, want live, no tenants, and the beat channel", st)
		}
	})
}

func TestFollowRepeatsConfirmation(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		r.take()
		s.Follow("a")
		r.expect(t, "confirmed a")

		// Depending on the writer, this sends two commands or none.
		s.Unfollow("a")
		s.Follow("a")
		synctest.Wait()
		lines := r.take()
		if len(lines) == 0 || countPrefix(lines, "confirmed a") != len(lines) {
			t.Errorf("calls %q, want only confirmations of a", lines)
		}

		b.holdReplies()
		s.Unfollow("a")
		synctest.Wait() // UNSUBSCRIBE is sent
		s.Follow("a")
		r.expect(t)
		b.releaseReplies()
		r.expect(t, "confirmed a")
	})
}

func TestUnfollowInsideConfirmed(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		r.onConfirmed = func(tenant string) {
			s.Unfollow(tenant)
			s.Follow(tenant)
			s.Unfollow(tenant)
		}
		s.Follow("a")
		synctest.Wait()
		b.each(func(l *fakeLink) {
			b.set(func() {
				if l.channels["crm:a:roles"] {
					t.Error("a is still subscribed")
				}
			})
		})
	})
}

func TestChannelsNeedConfirmation(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, _ *recorder) {
		expect := func(want ...string) {
			t.Helper()
			synctest.Wait()
			if diff := cmp.Diff(want, s.Channels("a")); diff != "" {
				t.Error(diff)
			}
		}
		expect()
		b.holdReplies()
		s.Follow("a")
		expect()
		s.Unfollow("a")
		b.releaseReplies()
		s.Follow("b")
		expect()
		s.Follow("a")
		expect("crm:a:roles", "crm:a:users")
		b.stop()
		expect()
		s.Unfollow("a")
		expect()
	})
}

func TestReconnectConfirmsBeforeProof(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a", "b")
		synctest.Wait()
		r.take()
		b.holdReplies()
		b.send("crm:a:users", simpleEvent)
		b.disconnect()
		synctest.Wait()
		lines := r.take()
		if !slices.Equal(lines, []string{"event a users k", "doubt connection"}) &&
			!slices.Equal(lines, []string{"doubt connection"}) {
			t.Errorf("calls %q, want the doubt, and no event after it", lines)
		}
		if st := s.Status()[0]; st.Live || st.Err == nil {
			t.Errorf("status %+v, want not live, and an error", st)
		}
		time.Sleep(time.Second)
		r.expect(t)
		b.releaseReplies()
		synctest.Wait()
		lines = r.take()
		slices.Sort(lines[:2])
		if diff := cmp.Diff([]string{"confirmed a", "confirmed b", "proof"}, lines); diff != "" {
			t.Error(diff)
		}
	})
}

func TestUnconfirmedTenantBlocksProofsUntilUnfollowed(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		b.stop()
		time.Sleep(time.Minute)
		s.Follow("a")
		r.take()
		b.holdReplies()
		b.set(func() { b.refuseDials = false })
		time.Sleep(2 * time.Second)
		r.expect(t)
		s.Unfollow("a")
		b.releaseReplies()
		time.Sleep(2 * time.Second)
		r.expect(t, "proof")
	})
}

func TestDialsUntilServerIsThere(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		b.stop()
		s.Follow("a")
		time.Sleep(time.Minute)
		b.set(func() { b.dials = 0 })
		time.Sleep(time.Minute)
		b.set(func() {
			if b.dials < 30 || b.dials > 80 {
				t.Errorf("%d attempts in a minute, want one every 1 to 2 s", b.dials)
			}
			b.refuseDials = false
		})
		r.take()
		time.Sleep(3 * time.Second)
		r.expect(t, "confirmed a", "proof")
	})
}

func TestUnexpectedReplyEndsAttachment(t *testing.T) {
	for name, reply := range map[string]queued{
		"second reply":   {kind: itemSubscribed, channel: "crm:a:roles"},
		"unsubscribed":   {kind: itemUnsubscribed, channel: "crm:a:roles"},
		"unknown tenant": {kind: itemSubscribed, channel: "crm:z:roles"},
		"no channel":     {kind: itemUnsubscribed},
		"missing reply":  {kind: itemPong}, // to a PING after a SUBSCRIBE without a reply
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
				s.Follow("a")
				synctest.Wait()
				if reply.kind == itemPong {
					b.holdReplies()
					s.Follow("b")
					time.Sleep(1100 * time.Millisecond)
					pings := b.heldPings()
					reply.payload = pings[len(pings)-1]
				}
				r.take()
				b.each(func(l *fakeLink) { l.deliver(reply) })
				r.expect(t, "doubt reconnect")
			})
		})
	}
}

func TestOverflowRaisesDoubtInOrder(t *testing.T) {
	bubble(t, Config{QueueEvents: 2}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		r.take()
		release := make(chan struct{})
		r.onEvent = func(*Event) { <-release }
		send := func(keys ...string) {
			for _, key := range keys {
				b.send("crm:a:roles", fmt.Sprintf(`{"data":{"key":%q}}`, key))
			}
			synctest.Wait()
		}
		send("1") // is being handled, and still counts
		send("2", "lost", "lost")
		release <- struct{}{}
		synctest.Wait() // 2 is being handled, so there is room for one
		send("3", "lost")
		close(release)
		r.expect(t, "event a roles 1", "event a roles 2", "doubt overflow", "event a roles 3",
			"doubt overflow")
		if got := testutil.ToFloat64(s.metrics.dropped); got != 3 {
			t.Errorf("%v messages dropped, want 3", got)
		}
		if !s.Status()[0].Live {
			t.Error("the connection was lost")
		}
	})
}

func TestRefusedEventsAreReported(t *testing.T) {
	cfg := Config{MaxEventBytes: 1000}
	bubble(t, cfg, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		r.take()
		b.send("crm:a:roles", `{`)
		b.send("crm:a:roles", strings.Repeat("[", 900))
		b.send("crm:a:users", strings.Repeat("x", 1001))
		b.send("crm:z:users", strings.Repeat("x", 1001))
		b.send("crm:a:roles", `{"tenantId":"b","data":{"key":"k"}}`)
		b.send("crm:a:roles", simpleEvent)
		r.expect(t, "refused a roles malformed", "refused a roles too_deep", "refused a users oversized",
			"refused a roles foreign_tenant", "event a roles k")
	})
}

func TestCommandsHaveLimitedSize(t *testing.T) {
	bubble(t, Config{Connections: 3}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		const n = 20_000
		tenants := make([]string, n)
		for i := range tenants {
			tenants[i] = fmt.Sprintf("tenant-%d", i)
		}
		s.Follow(tenants...)
		time.Sleep(2 * time.Second)
		if got := s.channels(); got != 2*n+3 {
			t.Errorf("%v channels subscribed, want %d", got, 2*n+3)
		}
		b.disconnect()
		time.Sleep(5 * time.Second)
		b.each(func(l *fakeLink) {
			if got := slices.Max(l.commands); got != 2 {
				t.Errorf("the largest command after the reconnect has %d channels", got)
			}
		})
		for i, st := range s.Status() {
			if !st.Live || s.conns[i].subscriptions.pendingReplies != 0 {
				t.Errorf("connection %d: %+v", i, st)
			}
		}
		s.Unfollow(tenants...)
		synctest.Wait()
		if got := s.channels(); got != 3 {
			t.Errorf("%v channels subscribed, want 3", got)
		}
	})
}

// TestRecoversFromErrorsAtAnyPoint also finds goroutines that hang: the bubble would never end.
func TestRecoversFromErrorsAtAnyPoint(t *testing.T) {
	bubble(t, Config{Connections: 2}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		for i := range 200 {
			s.Follow(fmt.Sprintf("t%d", i%50))
			b.each(func(l *fakeLink) {
				if i%3 == 0 {
					_ = l.Close()
				}
				l.deliver(queued{kind: itemUnsubscribed}) // nobody has asked for it
			})
			s.Unfollow(fmt.Sprintf("t%d", (i+25)%50))
			time.Sleep(time.Duration(i) * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		for _, st := range s.Status() {
			if !st.Live {
				t.Errorf("not live: %+v", st)
			}
		}
	})
}

func TestMissingPongRaisesDoubt(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		time.Sleep(1500 * time.Millisecond)
		r.take()
		b.set(func() { b.dropPongs = true })
		time.Sleep(3 * time.Second)
		r.expect(t, "proof")
		time.Sleep(time.Second)
		if got := r.count("doubt pong"); got != 1 {
			t.Errorf("%d doubts, want 1: %q", got, r.take())
		}
	})
}

func TestProofIsTheSendTime(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		start := time.Now()
		synctest.Wait()
		b.holdReplies()
		time.Sleep(2500 * time.Millisecond)
		b.releaseReplies()
		var got []time.Duration
		for _, p := range r.takeProofs() {
			got = append(got, p.Sub(start))
		}
		if diff := cmp.Diff([]time.Duration{0, time.Second, 2 * time.Second}, got); diff != "" {
			t.Errorf("proofs (-want +got):\n%s", diff)
		}
	})
}
