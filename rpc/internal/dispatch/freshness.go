package dispatch

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// FreshnessBuffer holds a Freshness message and all that it points to, so that both can
// share one allocation with the response.
type FreshnessBuffer struct {
	message tenantryv1.Freshness
	age     durationpb.Duration
	asOf    timestamppb.Timestamp
	version uint64
	token   [singleToken]byte
}

// Freshness describes how fresh a result is, and which node answered.
func (d *Dispatcher) Freshness(k request.Key, res *Result) *tenantryv1.Freshness {
	return d.FreshnessIn(new(FreshnessBuffer), k, res)
}

// FreshnessIn is Freshness in a buffer of the caller.
func (d *Dispatcher) FreshnessIn(buf *FreshnessBuffer, k request.Key,
	res *Result) *tenantryv1.Freshness {
	m := d.ItemFreshness(buf, k, res, time.Now())
	m.Node, m.Epoch = d.AnsweredBy(res.Remote)
	return m
}

// ItemFreshness describes how fresh one item of a batch is, without the node. The freshness
// of another node's answer is passed on.
func (d *Dispatcher) ItemFreshness(buf *FreshnessBuffer, k request.Key, res *Result,
	now time.Time) *tenantryv1.Freshness {
	if res.Remote != nil && !res.isCopy() {
		return res.Remote.freshness
	}
	m := buf.fill(&res.Answer, now)
	m.Current = res.isCurrent
	if res.Versioned {
		buf.version = res.Version
		m.Version = &buf.version
	}
	m.Token = appendToken(buf.token[:0], d.stateOf(k, res))
	return m
}

// stateOf returns the state of an answer for a token. Only the node that read it can compare it.
func (d *Dispatcher) stateOf(k request.Key, res *Result) keyState {
	if res.Remote != nil {
		return res.Remote.state
	}
	return keyStateOf(d.finder.processID, k, &res.Answer)
}

// fill sets all fields except version, token, and node. The protobuf enums start at 1 instead of 0.
func (b *FreshnessBuffer) fill(a *cache.Answer, now time.Time) *tenantryv1.Freshness {
	age := max(a.Age, 0)
	asOf := now.Add(-age)
	b.age.Seconds, b.age.Nanos = int64(age/time.Second), int32(age%time.Second)
	b.asOf.Seconds, b.asOf.Nanos = asOf.Unix(), int32(asOf.Nanosecond())
	m := &b.message
	m.State = toState(a.State)
	m.Source = tenantryv1.Freshness_Source(a.Source) + 1
	m.Age, m.AsOf = &b.age, &b.asOf
	return m
}

// AnsweredBy returns the node that answered, and the epoch of its ring. Nil is this node.
func (d *Dispatcher) AnsweredBy(remote *PeerAnswer) (node string, epoch uint64) {
	if remote != nil && !remote.isCopy {
		return remote.Node, remote.Epoch
	}
	return d.name, d.epoch()
}
