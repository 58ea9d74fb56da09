package entitlement

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// maxRoles bounds the roles of a user. The user-status of a user with more is unusable.
const maxRoles = dispatch.MaxKeyStates - 3 // status, cost, and balance

// AuthorizeRequest asks whether a user may run an operation now.
type AuthorizeRequest struct {
	Tenant, User, Operation string
	UserField               string // the name of User in the caller's request
	Bounds                  dispatch.Bounds
}

// key returns the key of an entry of the request's tenant.
func (q *AuthorizeRequest) key(kind, key string) request.Key {
	return request.Key{Tenant: q.Tenant, Kind: kind, Key: key}
}

func (q *AuthorizeRequest) validate() error {
	if err := q.key(KindUserStatus, q.User).Validate(q.UserField); err != nil {
		return err
	}
	return request.ValidateKey("operation", q.Operation)
}

// input is one entry that a decision depends on.
type input struct {
	key    request.Key
	result dispatch.Result
	err    error
}

// role is a role of the user.
type role struct {
	input
	permits bool
}

// inputs are all entries that a decision depends on. Goroutines write to different fields.
type inputs struct {
	*Service
	request *AuthorizeRequest
	status  input
	user    UserStatus
	roles   []role
	cost    input
	balance input
}

// Decide reads what the decision depends on, and decides. It reads from memory in this
// goroutine, and waits for other nodes and the origin in several.
func (s *Service) Decide(ctx context.Context, q *AuthorizeRequest) (*Decision, error) {
	if err := q.validate(); err != nil {
		return nil, err
	}
	if err := s.Admit(ctx, q.Tenant, 1); err != nil {
		return nil, err
	}
	in := &inputs{Service: s, request: q}
	dispatch.Parallel(ctx, q.Tenant, 3, func(i int) {
		switch i {
		case 0: // first, because the roles follow it
			in.readUser(ctx)
		case 1:
			in.cost = in.read(ctx, q.key(KindCreditConfig, q.Operation))
		case 2:
			in.balance = in.read(ctx, q.key(KindCreditBalance, q.User))
		}
	})
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return in.decide()
}

func (in *inputs) read(ctx context.Context, k request.Key) (one input) {
	one.key = k
	defer request.Recover(func(err error) { one.err = err })
	one.result, one.err = in.Read(ctx, k, in.request.Bounds)
	return one
}

// readUser reads the user's status, then the user's roles.
func (in *inputs) readUser(ctx context.Context) {
	in.status = in.read(ctx, in.request.key(KindUserStatus, in.request.User))
	if in.status.err != nil || in.status.result.Absent {
		return
	}
	in.user, in.status.err = ParseUserStatus(in.status.key, in.status.result.Value)
	if in.status.err != nil {
		return
	}
	names := distinct(in.user.Roles)
	if len(names) > maxRoles {
		in.status.err = request.InvalidValue(in.status.key, "roles: there are too many")
		return
	}
	in.roles = make([]role, len(names))
	dispatch.Parallel(ctx, in.request.Tenant, len(names),
		func(i int) { in.roles[i] = in.readRole(ctx, names[i]) })
}

// distinct drops repeated names. It stops after one more than maxRoles.
func distinct(names []string) []string {
	kept := make([]string, 0, min(len(names), maxRoles))
	for _, name := range names {
		if !slices.Contains(kept, name) {
			kept = append(kept, name)
		}
		if len(kept) > maxRoles {
			break
		}
	}
	return kept
}

// readRole reads a role and checks whether it permits the operation. An invalid name is a
// mistake in the user's status.
func (in *inputs) readRole(ctx context.Context, name string) (r role) {
	k := in.request.key(KindRole, name)
	if k.ValidateItem("role") != nil {
		r.key, r.err = k, request.InvalidValue(in.status.key, "roles")
		return r
	}
	r.input = in.read(ctx, k)
	if r.err != nil || r.result.Absent {
		return r
	}
	var permissions []string
	permissions, _, r.err = ParsePermissions(k, r.result.Value)
	r.permits = slices.ContainsFunc(permissions, func(p string) bool {
		return permissionMatches(p, in.request.Operation)
	})
	return r
}

// A reason begins with one of these words. A colon and a text for people follow.
const (
	reasonUserUnknown   = "user_unknown"
	reasonUserInactive  = "user_inactive"
	reasonNotPermitted  = "operation_not_permitted"
	reasonRoleUnknown   = "role_unknown"
	reasonNotConfigured = "operation_not_configured"
	reasonNoBalance     = "balance_unknown"
	reasonTooFewCredits = "credits_insufficient" //nolint:gosec // a reason, not a credential
)

// Decision is the answer to an AuthorizeRequest. Without reasons, the user may run the
// operation.
type Decision struct {
	Reasons         []string
	Cost, Available json.Number // empty if the origin has no such entry
	Freshness       dispatch.CombinedFreshness
}

// decide returns the decision, or an error if an entry is unavailable or unusable: it could
// add a reason. Only an unavailable role does not matter if another role permits the
// operation.
func (in *inputs) decide() (*Decision, error) {
	d := new(Decision)
	if err := in.combineFreshness(d); err != nil {
		return nil, err
	}
	var err error
	if d.Cost, err = in.cost.amount("cost"); err != nil {
		return nil, err
	}
	if d.Available, err = in.balance.amount("availableCredits"); err != nil {
		return nil, err
	}
	in.checkUser(d)
	in.checkCredits(d)
	return d, nil
}

// combineFreshness combines the freshness of all entries. It returns the first error of an
// entry, and refuses a token that names none of them.
func (in *inputs) combineFreshness(d *Decision) error {
	var keys []request.Key
	add := func(one *input) error {
		if one.err == nil {
			d.Freshness.Add(in.Dispatcher, one.key, &one.result)
			keys = append(keys, one.key)
		}
		return one.err
	}
	permitted := in.permitted()
	if err := add(&in.status); err != nil {
		return err
	}
	for i := range in.roles {
		if err := add(&in.roles[i].input); err != nil && !(permitted && request.IsUnavailable(err)) {
			return err
		}
	}
	for _, one := range []*input{&in.cost, &in.balance} {
		if err := add(one); err != nil {
			return err
		}
	}
	return in.request.Bounds.CheckToken(keys...)
}

func (in *inputs) permitted() bool {
	return slices.ContainsFunc(in.roles, func(r role) bool { return r.permits })
}

// amount parses a field of the entry. Of an absent entry, it returns no amount.
func (one *input) amount(field string) (json.Number, error) {
	if one.result.Absent {
		return "", nil
	}
	return parseAmount(one.key, one.result.Value, field)
}

// checkUser adds the reasons that concern the user and the user's roles. An unknown user has
// no others.
func (in *inputs) checkUser(d *Decision) {
	switch {
	case in.status.result.Absent:
		d.deny(reasonUserUnknown, "the origin has no user-status %q", in.status.key.Key)
		return
	case !in.isActive(in.user.Status):
		d.deny(reasonUserInactive, "the user's status is %.80q", in.user.Status)
	}
	if in.permitted() {
		return
	}
	d.deny(reasonNotPermitted, "none of the user's roles permits %q", in.request.Operation)
	for i := range in.roles {
		if r := &in.roles[i]; r.result.Absent {
			d.deny(reasonRoleUnknown, "the origin has no role %q", r.key.Key)
		}
	}
}

// checkCredits adds the reasons that concern the cost and the user's credits.
func (in *inputs) checkCredits(d *Decision) {
	if d.Cost == "" {
		d.deny(reasonNotConfigured, "the origin has no credit-config %q", in.request.Operation)
	}
	if d.Available == "" {
		d.deny(reasonNoBalance, "the origin has no credit-balance %q", in.request.User)
	}
	if d.Cost != "" && d.Available != "" && !affords(d.Available, d.Cost) {
		d.deny(reasonTooFewCredits, "%.40s credits needed, %.40s available",
			d.Cost, d.Available)
	}
}

func (d *Decision) deny(reason, format string, args ...any) {
	d.Reasons = append(d.Reasons, reason+": "+fmt.Sprintf(format, args...))
}
