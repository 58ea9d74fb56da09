package client

import (
	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// reasonStale is the reason of the error in place of a stale answer.
const reasonStale = "stale"

// acceptedAge returns the field accept_stale of a question.
func (c *Client) acceptedAge() *durationpb.Duration {
	if c.acceptStale <= 0 {
		return nil
	}
	return durationpb.New(c.acceptStale)
}

// checkYes returns the error for a yes that a node should have refused, or nil. Nodes of 0.8.0
// send each stale yes.
func (c *Client) checkYes(f *tenantryv1.Freshness) error {
	switch f.GetState() {
	case tenantryv1.Freshness_FRESH, tenantryv1.Freshness_PROVISIONAL:
		return nil
	case tenantryv1.Freshness_STALE:
		if c.acceptStale > 0 && f.GetAge().AsDuration() <= c.acceptStale {
			return nil
		}
	}
	return nodeError(connect.CodeUnavailable, reasonStale, ErrStale.Error(), nil)
}
