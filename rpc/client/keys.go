package client

import (
	"context"
	"iter"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Keys yields the keys of a kind with a list, such as "user-status", in no particular order. After
// an error, the iteration ends. The errors are the same as for [Client.Get]. [*UnavailableError]
// also means that the list is still loading, and [ErrUnknownKind] that no owner keeps all of it.
func (c *Client) Keys(ctx context.Context, tenant, kind string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		req := &tenantryv1.ListKeysRequest{Tenant: tenant, Kind: kind}
		for {
			res, err := c.listKeys(ctx, req)
			if err != nil {
				yield("", err)
				return
			}
			for _, key := range res.GetKeys() {
				if !yield(key, nil) {
					return
				}
			}
			if req.Cursor = res.GetCursor(); req.Cursor == 0 {
				return
			}
		}
	}
}

func (c *Client) listKeys(ctx context.Context,
	req *tenantryv1.ListKeysRequest) (*tenantryv1.ListKeysResponse, error) {
	call := call{client: c, tenant: req.Tenant}
	if err := call.begin(ctx); err != nil {
		return nil, err
	}
	return unary(ctx, &call, c.keys.ListKeys, req)
}
