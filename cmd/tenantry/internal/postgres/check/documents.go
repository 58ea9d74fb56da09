package check

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// This file finds documents that are valid, and yet do not mean what their author thinks.

// unread reports the columns that the kind drops.
func (c *check) unread(ctx context.Context, conn *pgconn.PgConn) error {
	dropped, err := c.query.DroppedColumns(ctx, conn)
	if wrong, ok := errors.AsType[postgres.LabelError](err); ok {
		c.add("postgres.query", "%v", wrong)
		return nil
	}
	for _, label := range dropped {
		text, _ := c.kind.Unread(label)
		c.note("the column %q %s", label, text)
	}
	return err
}

// noteMistake reports the first permission or exception with each mistake.
func (c *check) noteMistake(w kinds.Warning) {
	if !c.mistakes[w.Mistake] {
		c.mistakes[w.Mistake] = true
		c.note("in the key %.80q of tenant %.80q, %s", w.Key, w.Tenant, w)
	}
}

// heldRole is a role of a user in the sample.
type heldRole struct{ tenant, user, role string }

// noteRoles keeps the first holder of a few roles.
func (c *check) noteRoles(tenant, user string, value []byte) {
	var status struct {
		Roles []json.RawMessage `json:"roles"` // strings or numbers
	}
	if c.kind.Name() != "user-status" || json.Unmarshal(value, &status) != nil {
		return
	}
	for _, raw := range status.Roles {
		role := string(raw)
		_ = json.Unmarshal(raw, &role) // a number stays as it is
		isKnown := slices.ContainsFunc(c.held, func(h heldRole) bool { return h.role == role })
		if !isKnown && role != "" && len(c.held) < sampleItems {
			c.held = append(c.held, heldRole{tenant, user, role})
		}
	}
}

// roles reports the first role of a user that the kind role lacks.
func (c *check) roles(ctx context.Context, conn *pgconn.PgConn) error {
	k := c.set.Kind("role")
	if k == nil || (k.Query() == "" && !k.HasItems()) {
		return nil
	}
	for _, h := range c.held {
		var exists bool
		var err error
		if key := k.KeyCase().Fold(h.role); k.HasItems() {
			exists = k.Cache().Items.Value(h.tenant, key) != nil
		} else {
			exists, err = c.db.Query(k).Exists(ctx, conn, h.tenant, key)
		}
		if err == nil && !exists {
			c.note("the user %.80q has the role %.80q, but the kind role has no such key for tenant %.80q",
				h.user, h.role, h.tenant)
		}
		if !exists { // the check of that kind reports an error
			break
		}
	}
	return nil
}
