package client

import (
	"context"
	"slices"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// Credits contains the cost of an operation and whether a user can afford it.
type Credits struct {
	// Cost and Available are decimal strings. Available is empty without a user.
	Cost, Available string
	CanAfford       bool
	Freshness       *tenantryv1.Freshness
}

// CheckCredits returns the cost of an operation and, unless user is empty, whether the user can
// afford it. The errors are the same as for [Client.Get]. [ErrNotFound] has the [Reason]
// "operation_not_configured" for an unknown operation, and "absent" for a user without a balance.
// A check reserves nothing: the origin still debits.
func (c *Client) CheckCredits(ctx context.Context, tenant, operation,
	user string) (Credits, error) {
	res, err := c.entitlement.CheckCredits(ctx, &tenantryv1.CheckCreditsRequest{
		Tenant: tenant, Operation: operation, UserId: user, MaxAge: c.maxAge,
	})
	if err != nil {
		return Credits{}, wrapError(err)
	}
	return Credits{
		Cost: res.GetCreditCost(), Available: res.GetAvailableCredits(),
		CanAfford: res.GetCanAfford(), Freshness: res.GetFreshness(),
	}, nil
}

// Authorization is the result of [Client.Authorize] and [Client.Permits].
type Authorization struct {
	Allowed bool
	// Reasons lists every reason for a denial, in the form "user_inactive: text for people".
	Reasons []string
	// Cost and Available are decimal strings. They are empty if the origin has no value.
	Cost, Available string
	Freshness       *tenantryv1.Freshness
}

// Authorize returns whether a user may perform an operation now. If it cannot read all the data
// that it needs, it returns an [*UnavailableError], never a denial. The other errors are the
// same as for [Client.Get], without [ErrNotFound].
func (c *Client) Authorize(ctx context.Context, tenant, operation,
	user string) (Authorization, error) {
	return c.authorize(ctx, tenant, operation, user, false)
}

// Permits is [Client.Authorize] without credits: it checks only the status and the roles of the
// user. The operation needs no cost, and the user no balance.
func (c *Client) Permits(ctx context.Context, tenant, operation,
	user string) (Authorization, error) {
	a, err := c.authorize(ctx, tenant, operation, user, true)
	if slices.ContainsFunc(a.Reasons, decision.IsAboutCredits) { // an older node checks them anyway
		a.Reasons = slices.DeleteFunc(a.Reasons, decision.IsAboutCredits)
		a.Allowed = len(a.Reasons) == 0
	}
	a.Cost, a.Available = "", ""
	return a, err
}

func (c *Client) authorize(ctx context.Context, tenant, operation, user string,
	skipCredits bool) (Authorization, error) {
	res, err := c.entitlement.Authorize(ctx, &tenantryv1.AuthorizeRequest{
		Tenant: tenant, Operation: operation, UserId: user, SkipCredits: skipCredits, MaxAge: c.maxAge,
	})
	if err != nil {
		return Authorization{}, wrapError(err)
	}
	return Authorization{
		Allowed: res.GetAllowed(), Reasons: res.GetReasons(), Cost: res.GetCreditCost(),
		Available: res.GetAvailableCredits(), Freshness: res.GetFreshness(),
	}, nil
}

// Status contains the status and the roles of a user.
type Status struct {
	// Status is the status as the origin writes it, such as "active".
	Status    string
	Roles     []string
	Freshness *tenantryv1.Freshness
}

// UserStatus reads the status of a user. The errors are the same as for [Client.Get].
func (c *Client) UserStatus(ctx context.Context, tenant, user string) (Status, error) {
	res, err := c.entitlement.GetUserStatus(ctx, &tenantryv1.GetUserStatusRequest{
		Tenant: tenant, UserId: user, MaxAge: c.maxAge,
	})
	if err != nil {
		return Status{}, wrapError(err)
	}
	return Status{Status: res.GetStatus(), Roles: res.GetRoles(), Freshness: res.GetFreshness()}, nil
}

// RolePermissions reads the permissions of a role. A permission may end in "*". The errors are
// the same as for [Client.Get].
func (c *Client) RolePermissions(ctx context.Context, tenant,
	role string) ([]string, *tenantryv1.Freshness, error) {
	res, err := c.entitlement.GetRolePermissions(ctx,
		&tenantryv1.GetRolePermissionsRequest{Tenant: tenant, RoleId: role, MaxAge: c.maxAge})
	if err != nil {
		return nil, nil, wrapError(err)
	}
	return res.GetPermissions(), res.GetFreshness(), nil
}

// Config reads the JSON value of a configuration. The errors are the same as for [Client.Get].
func (c *Client) Config(ctx context.Context, tenant, name string) (Entry, error) {
	res, err := c.entitlement.GetConfig(ctx,
		&tenantryv1.GetConfigRequest{Tenant: tenant, Name: name, MaxAge: c.maxAge})
	if err != nil {
		return Entry{}, wrapError(err)
	}
	return Entry{Value: res.GetValue(), Freshness: res.GetFreshness()}, nil
}
