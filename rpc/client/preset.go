package client

import (
	"context"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// Status contains the status and the roles of a user.
type Status struct {
	// Status is the status as the origin writes it, such as "active".
	Status    string
	Roles     []string
	Freshness *tenantryv1.Freshness
}

// UserStatus reads the status of a user. The errors are the same as for [Client.Get].
func (c *Client) UserStatus(ctx context.Context, tenant, user string) (Status, error) {
	call := call{client: c, tenant: tenant}
	entry, err := call.get(ctx, c.getRequest(decision.KindUserStatus, user))
	if err != nil {
		return Status{}, err
	}
	status, hasStatus := decision.Text(decision.Field(entry.Value, "status"))
	if roles, ok := decision.Roles(decision.Field(entry.Value, "roles")); ok && hasStatus {
		return Status{string(status), nilIfEmpty(roles), entry.Freshness}, nil
	}
	res, err := unary(ctx, &call, c.entitlement.GetUserStatus, &tenantryv1.GetUserStatusRequest{
		Tenant: tenant, UserId: user, MaxAge: c.maxAge, Current: c.current,
	})
	if err != nil {
		return Status{}, err
	}
	return Status{Status: res.GetStatus(), Roles: res.GetRoles(), Freshness: res.GetFreshness()}, nil
}

// RolePermissions reads the permissions of a role. A permission may end in "*". The errors are
// the same as for [Client.Get].
func (c *Client) RolePermissions(ctx context.Context, tenant,
	role string) ([]string, *tenantryv1.Freshness, error) {
	call := call{client: c, tenant: tenant}
	entry, err := call.get(ctx, c.getRequest(decision.KindRole, role))
	if err != nil {
		return nil, nil, err
	}
	if permissions, ok := decision.Names(decision.Field(entry.Value, "permissions")); ok {
		return nilIfEmpty(permissions), entry.Freshness, nil
	}
	res, err := unary(ctx, &call, c.entitlement.GetRolePermissions,
		&tenantryv1.GetRolePermissionsRequest{
			Tenant: tenant, RoleId: role, MaxAge: c.maxAge, Current: c.current,
		})
	if err != nil {
		return nil, nil, err
	}
	return res.GetPermissions(), res.GetFreshness(), nil
}

// Config reads the JSON value of a configuration. The errors are the same as for [Client.Get].
func (c *Client) Config(ctx context.Context, tenant, name string) (Entry, error) {
	call := call{client: c, tenant: tenant}
	entry, err := call.get(ctx, c.getRequest("config", name))
	if err != nil {
		return Entry{}, err
	}
	if entry.Value = decision.Field(entry.Value, "value"); entry.Value != nil {
		return entry, nil
	}
	res, err := unary(ctx, &call, c.entitlement.GetConfig,
		&tenantryv1.GetConfigRequest{Tenant: tenant, Name: name, MaxAge: c.maxAge, Current: c.current})
	if err != nil {
		return Entry{}, err
	}
	return Entry{Value: res.GetValue(), Freshness: res.GetFreshness()}, nil
}

func (c *Client) getRequest(kind, key string) *tenantryv1.GetRequest {
	return &tenantryv1.GetRequest{Kind: kind, Key: key, MaxAge: c.maxAge, Current: c.current}
}

// nilIfEmpty returns a list as a response has it.
func nilIfEmpty(list []string) []string {
	if len(list) == 0 {
		return nil
	}
	return list
}

// CreditCost reads the cost of an operation as a decimal string. The errors are the same as for
// [Client.Get].
func (c *Client) CreditCost(ctx context.Context, tenant, operation string,
	options ...Option) (Document[string], error) {
	return c.amount(ctx, tenant, decision.KindCreditConfig, operation, options)
}

// CreditBalance reads the credits of a payer as a decimal string: a user, or with a shared wallet
// an account or the tenant. The errors are the same as for [Client.Get].
func (c *Client) CreditBalance(ctx context.Context, tenant, user string,
	options ...Option) (Document[string], error) {
	return c.amount(ctx, tenant, decision.KindCreditBalance, user, options)
}

func (c *Client) amount(ctx context.Context, tenant, kind, key string,
	options []Option) (Document[string], error) {
	entry, err := c.Get(ctx, tenant, kind, key, options...)
	if err != nil {
		return Document[string]{}, err
	}
	amount, err := decision.Amount(kind, key, entry.Value)
	if err != nil {
		return Document[string]{},
			nodeError(connect.CodeUnavailable, "invalid_value", "the origin's "+err.Error(), nil)
	}
	return Document[string]{amount, entry.Freshness}, nil
}

// UserProfile is [Client.Get] for the kind "user". The origin defines the fields, and [GetAs]
// decodes them into a type of yours.
func (c *Client) UserProfile(ctx context.Context, tenant, user string,
	options ...Option) (Entry, error) {
	return c.Get(ctx, tenant, "user", user, options...)
}

// Hierarchy is [Client.Get] for the kind "hierarchy".
func (c *Client) Hierarchy(ctx context.Context, tenant, entity string,
	options ...Option) (Entry, error) {
	return c.Get(ctx, tenant, "hierarchy", entity, options...)
}

// History is [Client.Get] for the kind "history". It always reads the origin.
func (c *Client) History(ctx context.Context, tenant, key string) (Entry, error) {
	return c.Get(ctx, tenant, "history", key)
}

// AuditLog is [Client.Get] for the kind "audit-log". It always reads the origin.
func (c *Client) AuditLog(ctx context.Context, tenant, key string) (Entry, error) {
	return c.Get(ctx, tenant, "audit-log", key)
}
