package session

import (
	"testing"

	"google.golang.org/protobuf/proto"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client/internal/near"
)

// FuzzRing checks that no ring of a node can crash the application.
func FuzzRing(f *testing.F) {
	for _, owners := range [][]uint32{{0, 1}, {0, 2}, {0}} {
		encoded, _ := proto.Marshal(&tenantryv1.Ring{
			Algorithm: "consistent-1.1+1/xxhash64/2", Partitions: 2, Replicas: 1, Owners: owners,
			Members: []*tenantryv1.RingMember{{}, {}},
		})
		f.Add(encoded, uint64(1))
	}
	f.Fuzz(func(t *testing.T, encoded []byte, hash uint64) {
		r := routes{ring: new(tenantryv1.Ring)}
		if proto.Unmarshal(encoded, r.ring) != nil || !isUsable(r.ring) {
			return
		}
		for _, i := range r.owners(hash) {
			if int(i) >= len(r.ring.Members) {
				t.Errorf("owner %d of %v", i, r.ring)
			}
		}
	})
}

// openSession returns a session without a stream, after its first pong.
func openSession(epoch uint64) *Session {
	pools := NewPools(Config{Store: near.NewStore(1 << 20)})
	s := newSession(newPool(pools, "", 1, nil), Address{}, nil)
	s.fill(new(tenantryv1.SessionRequest))
	s.renew(&tenantryv1.SessionPong{Ping: 1, Epoch: epoch}, func() {})
	return s
}

func TestMajority(t *testing.T) {
	const current = 1
	for epochs, want := range map[[3]uint64]uint64{
		{2, 1, 1}: 1, {1, 2, 2}: 2, {2, 1, 3}: 1, {0, 0, 3}: 3, {}: 0,
	} {
		sessions := []*Session{openSession(epochs[0]), openSession(epochs[1]), openSession(epochs[2])}
		if _, got := majority(sessions, current); got != want {
			t.Errorf("%v: got %d, want %d", epochs, got, want)
		}
	}
}

func TestReleaseOvertakesAResult(t *testing.T) {
	s, req := openSession(1), new(tenantryv1.SessionRequest)
	send := func() uint64 {
		s.enqueue(&attempt{done: make(chan struct{}), message: tenantryv1.SessionRead{
			Tenant: "ACME", Item: new(tenantryv1.BatchGetItem), Keep: true,
		}})
		s.fill(req)
		return req.Reads[0].Id
	}
	answer := func(id, keepMs uint64) (copies int64) {
		s.finish(&tenantryv1.SessionResult{
			Id: id, KeepMs: keepMs, Tenant: "acme", Result: &tenantryv1.BatchGetResult{
				Freshness: &tenantryv1.Freshness{State: tenantryv1.Freshness_FRESH},
			},
		})
		return s.pool.config.Store.Stats().Copies
	}
	answer(send(), 0)
	early := send()
	s.sweep()
	s.sweep()
	late := send()
	if len(req.Release) != 1 || answer(early, 1000) != 0 || answer(late, 1000) != 1 {
		t.Errorf("only a read with or after the release may leave a copy; request: %v", req)
	}
}

// The node sends no drops for a released tenant, so its copies would never change.
func TestInputsReopenNoReleasedTenant(t *testing.T) {
	s, req := openSession(1), new(tenantryv1.SessionRequest)
	send := func() uint64 {
		s.enqueue(&attempt{done: make(chan struct{}), message: tenantryv1.SessionRead{
			Tenant: "acme", Item: new(tenantryv1.BatchGetItem), Keep: true,
		}})
		s.fill(req)
		return req.Reads[0].Id
	}
	copiesAfterInputs := func(id uint64) int64 {
		s.addInputs(&tenantryv1.SessionInputs{
			Tenant: "acme", ReadId: id,
			Copies: []*tenantryv1.SessionCopy{{Kind: "role", Key: "a", Value: []byte("{}"), KeepMs: 1e7}},
		})
		return s.pool.config.Store.Stats().Copies
	}
	s.finish(&tenantryv1.SessionResult{Id: send(), Result: &tenantryv1.BatchGetResult{
		Freshness: &tenantryv1.Freshness{State: tenantryv1.Freshness_FRESH},
	}})
	early := send()
	s.sweep()
	s.sweep()
	if n := copiesAfterInputs(early); n != 0 {
		t.Errorf("a read before the release leaves %d copies", n)
	}
	if n := copiesAfterInputs(send()); n != 1 {
		t.Errorf("a read after the release leaves %d copies", n)
	}
}
