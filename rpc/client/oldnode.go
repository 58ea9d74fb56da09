package client

import (
	"fmt"
	"net/url"
	"slices"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client/internal/session"
)

// A node ignores the fields of a request that it does not know. So an answer that lacks a field
// which this library needs is an error, and never a yes.

const (
	reasonOldNode = "old_node"
	// oldestRules is the version of the rules in 0.8.0, the oldest release that this library supports.
	oldestRules = 3
)

// isFromOldNode reports whether the outcome of a request lacks a field that this library needs.
// The response is nil after an error.
func isFromOldNode(req, res any, err error) bool {
	if v, ok := res.(interface{ GetRules() uint32 }); ok && v.GetRules() < oldestRules {
		return true
	}
	if r, ok := req.(interface{ GetCurrent() bool }); !ok || !r.GetCurrent() {
		return false
	}
	if batch, ok := res.(*tenantryv1.BatchGetResponse); ok {
		return slices.ContainsFunc(batch.GetResults(), itemIgnoresCurrent)
	}
	f := freshnessOf(res, err)
	isAnswer := err == nil || f != nil
	return isAnswer && !f.GetCurrent()
}

func itemIgnoresCurrent(r *tenantryv1.BatchGetResult) bool {
	isAnswer := r.GetError() == nil || r.GetFreshness() != nil
	return isAnswer && !r.GetFreshness().GetCurrent()
}

// errOldNode makes a call go on with another node.
func errOldNode(at *url.URL) error {
	return connectError(&tenantryv1.BatchGetResult{Error: &tenantryv1.BatchGetError{
		Code: connect.CodeUnavailable.String(), Reason: reasonOldNode,
		Message: fmt.Sprintf("%s: %v", at, session.ErrOldNode),
	}})
}
