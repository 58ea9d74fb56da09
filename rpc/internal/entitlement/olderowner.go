package entitlement

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
)

// namingPatience limits how long a verdict waits for the names of roles.
const namingPatience = 250 * time.Millisecond

// nameRoles completes the verdict of an owner of 0.4.0, which names no roles. It reads them from
// the owners. The verdict stands, and stays without names if the reads fail.
func (s *Service) nameRoles(ctx context.Context, q *Question, v *decision.Verdict) {
	if !q.Type.ChecksRoles() || v.Text(decision.UserUnknown) != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(namingPatience, patienceWithin(ctx)))
	defer cancel()
	read := s.reader(ctx, new(dispatch.Bounds).WithBothSides(), true)
	document := func(in decision.Input) decision.Document {
		return decision.Document{JSON: s.input(q, read, in).Value}
	}
	roles := document(q.status()).Roles()
	if !v.Allowed() {
		v.Roles = roles
		return
	}
	options := s.settings().Options
	for _, role := range roles {
		if document(decision.Input{Kind: KindRole, Key: role}).Permits(q.Operation, options) {
			v.Role = role
			return
		}
	}
}
