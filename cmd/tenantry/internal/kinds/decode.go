package kinds

import (
	"fmt"

	"github.com/tenantry/tenantry/subscriber"
)

// MaxEvent is the size of the largest event that nodes accept, in bytes.
const MaxEvent = 1 << 20

// Decode judges a message on a tenant's channel as a node does. The error is a
// [*subscriber.RefusedError]. If only these kinds refuse the event, Decode returns it with the
// error, because a node with other kinds may accept it.
func (s *Set) Decode(tenant, topic string, payload []byte) (*subscriber.Event, error) {
	if !subscriber.IsTenant(tenant) {
		return nil, &subscriber.RefusedError{
			Reason: "bad_tenant", Detail: fmt.Sprintf("no node can follow the tenant %.80q", tenant),
		}
	}
	if folded := s.options.TenantCase.Fold(tenant); folded != tenant {
		return nil, &subscriber.RefusedError{
			Reason: "bad_tenant", Detail: "by tenants.case, nodes follow the channels of " + folded,
		}
	}
	if len(payload) > MaxEvent {
		return nil, &subscriber.RefusedError{
			Reason: "oversized", Detail: fmt.Sprintf("%d bytes, larger than 1 MiB", len(payload)),
		}
	}
	e, err := subscriber.Decode(s.envelope, tenant, topic, payload)
	if err != nil {
		return nil, err
	}
	e.Changes, err = s.Changes(e)
	return e, err
}
