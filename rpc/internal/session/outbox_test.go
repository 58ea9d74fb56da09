package session

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/feed"
)

type delivery struct {
	*tenantryv1.SessionEvent

	at time.Time
}

// deliver runs the sender during a step and a second after it, and returns the events.
func (f fixture) deliver(step func()) (all []delivery, responses int) {
	ctx, cancel := context.WithCancel(f.t.Context())
	defer cancel()
	go f.session.out.run(ctx, func(res *tenantryv1.SessionResponse) error {
		responses++
		for _, e := range res.GetEvents() {
			all = append(all, delivery{e, time.Now()})
		}
		return nil
	})
	step()
	time.Sleep(time.Second)
	synctest.Wait()
	return all, responses
}

func (f fixture) change(kind, key string) {
	f.locked(func() { f.Change(&feed.Change{Entry: feed.Entry{Kind: kind, Key: key}}) })
}

func TestDebitsShareResponses(t *testing.T) {
	withFollower(t, func(f fixture) {
		began := time.Now()
		all, responses := f.deliver(func() {
			for range 1 + 10*17 { // 17 in each 50 ms
				f.change(decision.KindCreditBalance, "ann")
				time.Sleep(3 * time.Millisecond)
			}
		})
		if len(all) != 171 || responses != 11 || !all[0].at.Equal(began) {
			t.Errorf("%d debits in %d responses, from %v on", len(all), responses, all[0].at.Sub(began))
		}
	})
}

func TestNothingOvertakesADebit(t *testing.T) {
	withFollower(t, func(f fixture) {
		f.session.cfg.Settings = func() decision.Settings { return decision.Settings{} }
		f.session.cfg.Draining = func() bool { return false }
		f.wantKept(time.Minute)
		type event struct {
			key  string
			ping uint64
			due  time.Time
		}
		var want []event
		random := rand.New(rand.NewPCG(1, 2))
		got, _ := f.deliver(func() {
			for n := range uint64(1000) {
				e := event{due: time.Now()}
				switch random.IntN(20) {
				case 0:
					e.ping = n + 1
					f.session.handle(t.Context(), &tenantryv1.SessionRequest{Ping: e.ping})
				case 1:
					f.locked(f.Reset)
				case 2:
					e.key = fmt.Sprint(n)
					f.change(decision.KindRole, e.key)
				default:
					e.key, e.due = fmt.Sprint(n), e.due.Add(50*time.Millisecond)
					f.change(decision.KindCreditBalance, e.key)
				}
				want = append(want, e)
				time.Sleep(time.Duration(random.IntN(40)) * time.Millisecond)
			}
		})
		if len(got) != len(want) {
			t.Fatalf("got %d events, want %d", len(got), len(want))
		}
		for i, e := range got {
			isSame := e.GetDrop().GetKey() == want[i].key && e.GetPong().GetPing() == want[i].ping
			if !isSame || e.at.After(want[i].due) {
				t.Fatalf("event %d is %v at %v, want %v", i, e.SessionEvent, e.at, want[i])
			}
		}
	})
}
