package explain

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
)

const (
	kindStatus  = "user-status"
	kindRole    = "role"
	kindPlan    = "plan"
	kindCost    = "credit-config"
	kindBalance = "credit-balance"
)

// maxReads bounds the reads in flight. Each entry has its own, so a slow one hides no other.
const maxReads = 8

// Read returns the report for a user. It fails only if the node refuses the token or a name.
func Read(ctx context.Context, node *client.Client, s Settings,
	tenant, user string) (*Report, error) {
	r := reader{Settings: s, node: node, tenant: tenant}
	report := &Report{Tenant: tenant, User: user}
	var reads errgroup.Group
	reads.SetLimit(maxReads)
	fill := func(p *Part, read func(context.Context, string) Part, key string) {
		reads.Go(func() error {
			*p = read(ctx, key)
			return nil
		})
	}
	defer func() { _ = reads.Wait() }() // only then is the report whole

	fill(&report.Plan, r.plan, tenant)
	switch s.rules.Options.Payer {
	case rpc.PayerUser:
		report.Payer = "user"
		fill(&report.Balance, r.balance, user)
	case rpc.PayerTenant:
		report.Payer = "tenant"
		fill(&report.Balance, r.balance, tenant)
	case rpc.PayerAccount:
		report.Payer = "account"
	}

	result := r.get(ctx, kindStatus, user)
	if errors.Is(result.Err, client.ErrDenied) || errors.Is(result.Err, client.ErrInvalid) {
		return nil, result.Err
	}
	status := r.status(user, result)
	report.Status = status.Part
	if s.rules.Options.Payer == rpc.PayerAccount {
		if status.account == "" {
			report.Balance = r.withoutAccount(&status)
		} else {
			fill(&report.Balance, r.balance, status.account)
		}
	}
	if status.isKnown() {
		report.Roles = make([]Part, len(status.roles))
	}
	for i, role := range status.roles {
		fill(&report.Roles[i], r.role, role)
	}
	return report, nil
}

// reader reads the parts of one report.
type reader struct {
	Settings

	node   *client.Client
	tenant string
}

// get uses a batch, because its result also tells how fresh an absence is.
func (r *reader) get(ctx context.Context, kind, key string) client.Result {
	results, err := r.node.BatchGet(ctx, r.tenant, client.Item{Kind: kind, Key: key})
	if err != nil {
		return client.Result{Err: err}
	}
	if len(results) != 1 {
		return client.Result{Err: errors.New("the node sent no result")}
	}
	return results[0]
}

// open returns the part for a result. If it is [Found], it also returns the members of its value.
// A struct would match their names in any letter case, and decisions do not.
func (r *reader) open(kind, key string,
	result client.Result) (p Part, members map[string]json.RawMessage) {
	rules := r.rules
	rules.Options.Payer = rpc.PayerUser // a wrong account spoils only the balance
	switch {
	case result.Err == nil:
		if err := rules.Check(kind, key, result.Value); err != nil {
			p = unread(Unusable, err.Error())
			break
		}
		p.State = Found
		_ = json.Unmarshal(result.Value, &members) // it has passed the check
	case errors.Is(result.Err, client.ErrNotFound):
		p.State = Absent
	case errors.Is(result.Err, client.ErrUnknownKind):
		p = unread(Unused, "the node has no kind "+kind+", so decisions that need it fail")
	case errors.Is(result.Err, client.ErrInvalid):
		p = unread(Unusable, message(result.Err))
	case connect.CodeOf(result.Err) == connect.CodeDeadlineExceeded:
		p = unread(Unavailable, "no answer within --timeout")
	default:
		p = unread(Unavailable, message(result.Err))
	}
	p.Key = key
	p.Freshness = Freshness{result.Freshness}
	if result.Freshness.GetState() == tenantryv1.Freshness_STALE {
		p.note("decisions may not accept this stale entry")
	}
	return p, members
}

// message returns the text of an error without its code.
func message(err error) string {
	if e, ok := errors.AsType[*connect.Error](err); ok {
		return e.Message()
	}
	return err.Error()
}

// userStatus is a status with the entries that it names.
type userStatus struct {
	Part

	roles      []string
	account    string
	accountErr error
}

func (s *userStatus) isKnown() bool { return s.State == Found || s.State == Absent }

func (r *reader) status(user string, result client.Result) userStatus {
	p, members := r.open(kindStatus, user, result)
	s := userStatus{Part: p}
	if s.State != Found {
		return s
	}
	_ = json.Unmarshal(members["status"], &s.Status)
	isStatus := func(active string) bool { return strings.EqualFold(active, s.Status) }
	if !slices.ContainsFunc(r.rules.ActiveStatuses, isStatus) {
		s.note("decisions refuse each status but " + strings.Join(r.rules.ActiveStatuses, " or "))
	}
	// A dry run of the rules finds the keys that they read, also among numbers and duplicates.
	_, s.accountErr = r.rules.Authorize(r.tenant, "", user, false,
		func(kind, key string) ([]byte, error) {
			switch kind {
			case kindStatus:
				return result.Value, nil
			case kindRole:
				s.roles = append(s.roles, key)
			case kindBalance:
				s.account = key
			}
			return nil, cache.ErrAbsent
		})
	return s
}

func (r *reader) role(ctx context.Context, key string) Part {
	p, members := r.open(kindRole, key, r.get(ctx, kindRole, key))
	p.setGrant(members, r.rules.Options.Exceptions)
	return p
}

// plan reads nothing if decisions do not, because the origin may lack the route.
func (r *reader) plan(ctx context.Context, key string) Part {
	if !r.rules.Options.Plan {
		return unread(Unused, "decisions.plan is off")
	}
	p, members := r.open(kindPlan, key, r.get(ctx, kindPlan, key))
	p.setGrant(members, true)
	_ = json.Unmarshal(members["name"], &p.Name) // it is optional
	if p.State == Absent {
		p.note("decisions refuse a tenant without a plan")
	}
	return p
}

// setGrant sets the permissions and exceptions of a role or a plan.
func (p *Part) setGrant(members map[string]json.RawMessage, hasExceptions bool) {
	p.Permissions = names(members["permissions"])
	hasInnerStar := func(s string) bool { return strings.Contains(strings.TrimSuffix(s, "*"), "*") }
	if slices.ContainsFunc(p.Permissions, hasInnerStar) {
		p.note("a star is a wildcard only at the end of a permission")
	}
	except := names(members["except"])
	if len(except) == 0 {
		return
	}
	if hasExceptions {
		p.Except = except
	} else {
		p.note("decisions ignore its exceptions: " + strings.Join(except, ", "))
	}
}

// names returns the strings of an array, without its nulls. It returns none for any other value.
func names(array json.RawMessage) []string {
	var elements []*string
	if json.Unmarshal(array, &elements) != nil {
		return nil
	}
	all := []string{}
	for _, name := range elements {
		if name != nil {
			all = append(all, *name)
		}
	}
	return all
}

const noCosts = "no operation has a cost"

func (r *reader) balance(ctx context.Context, key string) Part {
	if !r.hasCosts && !slices.Contains(r.kinds, kindBalance) {
		return unread(Unused, noCosts)
	}
	p, members := r.open(kindBalance, key, r.get(ctx, kindBalance, key))
	_ = json.Unmarshal(members["availableCredits"], &p.Credits) // optional if unlimited
	if !r.hasCosts {
		unused := unread(Unused, noCosts)
		if p.Credits != "" {
			unused.note("decisions ignore its " + p.Credits.String() + " credits")
			unused.Freshness = p.Freshness
		}
		return unused
	}
	isMarked, _ := rpc.Truth(members["unlimited"])
	p.Unlimited = isMarked && r.rules.Options.Unlimited
	if isMarked && !p.Unlimited {
		p.note("decisions ignore that it is marked unlimited")
	}
	return p
}

// withoutAccount returns the balance if accounts pay, and a status names none.
func (r *reader) withoutAccount(s *userStatus) Part {
	switch {
	case !r.hasCosts:
		return unread(Unused, noCosts)
	case !s.isKnown():
		return unread(Unavailable, "only the status names the account")
	case s.accountErr != nil:
		return unread(Unusable, s.accountErr.Error())
	}
	return unread(Absent, "the user has no account")
}
