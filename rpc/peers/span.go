package peers

import (
	"time"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// spanWritten is the time at which a node writes a PeerSpan, on the clock of that message (C12).
const spanWritten = time.Minute

// SpanToProto returns the span of an answer, or nil if it has none. The caller takes now from
// [cache.Cache.Now].
func SpanToProto(a *cache.Answer, now time.Duration) *tenantryv1.PeerSpan {
	if a.Span == (cache.Span{}) {
		return nil
	}
	s := a.Shift(spanWritten-now, spanWritten-now)
	return &tenantryv1.PeerSpan{
		Since: int64(s.Since), Settles: int64(s.Settles), Read: int64(s.Read), Proven: int64(s.Proven),
		Earlier: SideToProto(a.Earlier),
	}
}

// spanFromProto returns a span for [LocalSpan].
func spanFromProto(m *tenantryv1.PeerSpan) cache.Span {
	return cache.Span{
		Since: time.Duration(m.GetSince()), Settles: time.Duration(m.GetSettles()),
		Read: time.Duration(m.GetRead()), Proven: time.Duration(m.GetProven()),
	}
}

// LocalSpan converts the span in another node's answer. The call began after one instant of this
// node, and ended before the other.
func LocalSpan(s cache.Span, sent, received time.Duration) cache.Span {
	return s.Shift(sent-spanWritten, received-spanWritten)
}

// SideToProto converts a side, which may be nil.
func SideToProto(s *cache.Side) *tenantryv1.PeerSide {
	if s == nil {
		return nil
	}
	return &tenantryv1.PeerSide{
		Value: s.Value, Absent: s.Absent, Earlier: s.Earlier, Unknown: s.Unknown,
	}
}

// SideFromProto converts a side, which may be nil.
func SideFromProto(m *tenantryv1.PeerSide) *cache.Side {
	if m == nil {
		return nil
	}
	return &cache.Side{Value: m.Value, Absent: m.Absent, Earlier: m.Earlier, Unknown: m.Unknown}
}
