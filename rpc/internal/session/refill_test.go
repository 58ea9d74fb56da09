package session

import (
	"testing"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// renew sends a renewal that lasts a minute from its start, and returns what the client gets.
func (f fixture) renew(way time.Duration) (got *tenantryv1.SessionRenewal) {
	f.locked(func() {
		f.Renew(&tenantryv1.SessionRenewal{
			Digests: []uint64{7}, AgesMs: []uint32{100}, KeepMs: []uint32{60_000},
		}, time.Now().Add(-way))
	})
	for p := f.session.out.take(); p != nil; p = f.session.out.take() {
		got = p.response.Events[len(p.response.Events)-1].GetRenewal()
		f.session.out.free(p)
	}
	return got
}

func TestRenewalCountsFromThePing(t *testing.T) {
	withFollower(t, func(f fixture) {
		f.session.ponged, f.copies = time.Now().Add(-200*time.Millisecond), 1
		if m := f.renew(0); m != nil {
			t.Errorf("the client has not asked for %v", m)
		}
		f.session.takesRenewals.Store(true)
		for way, want := range map[time.Duration][2]uint32{
			0: {0, 60_199}, 200 * time.Millisecond: {101, 59_999}, 2 * time.Second: {1901, 58_199},
		} {
			if m := f.renew(way); m.AgesMs[0] != want[0] || m.KeepMs[0] != want[1] {
				t.Errorf("after %v: got %v, want %v", way, m, want)
			}
		}
		time.Sleep(59 * time.Second)
		f.locked(f.session.releaseExpired)
		f.wantDrops()
	})
}

// If all reads of a tenant have failed, renewals must not keep it active.
func TestRenewalNeedsCopies(t *testing.T) {
	withFollower(t, func(f fixture) {
		f.session.ponged = time.Now()
		f.session.takesRenewals.Store(true)
		if m := f.renew(0); m != nil {
			t.Errorf("a client without copies gets %v", m)
		}
		f.wantKept(time.Minute)
		if f.renew(0) == nil {
			t.Error("a client with a copy gets no renewal")
		}
	})
}

func TestRenewalLeavesRoomForDrops(t *testing.T) {
	withFollower(t, func(f fixture) {
		f.session.ponged, f.copies = time.Now(), 1
		f.session.takesRenewals.Store(true)
		half := &tenantryv1.SessionResult{
			Result: &tenantryv1.BatchGetResult{Value: make([]byte, maxUnsent/2)},
		}
		f.session.out.add(
			&tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Result{Result: half}}, nil)
		if m := f.renew(0); m != nil {
			t.Errorf("a client that is behind gets %v", m)
		}
	})
}

func TestInputsComeAgainOnlyAfterManyMisses(t *testing.T) {
	withFollower(t, func(f fixture) {
		want := func(reads, claims int) {
			t.Helper()
			m := &tenantryv1.SessionRead{AllInputs: true}
			for range reads {
				if f.session.claimInputs(&read{SessionRead: m, follower: f.follower, start: time.Now()}) {
					claims--
				}
			}
			if claims != 0 {
				t.Errorf("%d claims are missing", claims)
			}
		}
		want(1, 0) // older rules would misread some inputs
		f.session.rules.Store(decision.Rules)
		want(1, 1)
		time.Sleep(refillTime)
		want(refillReads-1, 0)
		want(100*refillReads, 1)
		f.locked(f.Reset)
		want(2, 1)
	})
}

func TestInputsEndTheMutingOfDrops(t *testing.T) {
	withFollower(t, func(f fixture) {
		full := &tenantryv1.SessionResult{
			Result: &tenantryv1.BatchGetResult{Value: make([]byte, maxUnsent)},
		}
		f.session.out.add(
			&tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Result{Result: full}}, nil)
		f.replace(0, 0)
		f.wantDrops("tenant")
		f.replace(0, 0)
		f.wantDrops()
		f.locked(func() {
			f.session.ponged = time.Now()
			f.refill.answered = make(chan struct{}, 1)
			f.Inputs([]*tenantryv1.SessionCopy{{Kind: "role", Key: "a", KeepMs: 60_000}}, time.Now())
		})
		f.replace(0, 0)
		f.wantDrops("entry")
	})
}
