package entitlement

import (
	"bytes"
	"encoding/json"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// The kinds of the crm preset that the entitlement service and REST read.
const (
	KindRole       = decision.KindRole
	KindUserStatus = decision.KindUserStatus
	KindConfig     = "config"
	KindUser       = "user"
	KindHierarchy  = "hierarchy"
	KindHistory    = "history"
	KindAuditLog   = "audit-log"
)

// UserStatus is the value of a user-status, parsed and as JSON. That is the text of the origin,
// unless its roles are not a plain list of IDs.
type UserStatus struct {
	Status              string
	Roles               []string
	RawStatus, RawRoles json.RawMessage
}

// ParseUserStatus parses a user-status.
func ParseUserStatus(k request.Key, value []byte) (UserStatus, error) {
	u := UserStatus{
		RawStatus: decision.Field(value, "status"), RawRoles: decision.Field(value, "roles"),
	}
	status, ok := decision.Text(u.RawStatus)
	if !ok {
		return u, request.InvalidValue(k, "status")
	}
	u.Status = string(status)
	if u.Roles, ok = decision.Roles(u.RawRoles); !ok {
		return u, request.InvalidValue(k, "roles")
	}
	sent, ok := decision.Names(u.RawRoles)
	if !ok || len(sent) != len(u.Roles) || mayHaveNull(u.RawRoles) {
		u.RawRoles, _ = json.Marshal(u.Roles) // strings always marshal
	}
	return u, nil
}

// mayHaveNull reports whether a list must be encoded again, because callers expect only strings.
func mayHaveNull(list []byte) bool { return bytes.Contains(list, []byte("null")) }

// ParsePermissions parses the permissions of a role. Raw is their JSON array.
func ParsePermissions(k request.Key, value []byte) (permissions []string, raw json.RawMessage,
	err error) {
	raw = decision.Field(value, "permissions")
	permissions, ok := decision.Names(raw)
	if !ok {
		return nil, nil, request.InvalidValue(k, "permissions")
	}
	if mayHaveNull(raw) {
		raw, err = json.Marshal(permissions)
	}
	return permissions, raw, err
}

// ParseConfig returns the value of a config, which may be any JSON.
func ParseConfig(k request.Key, value []byte) (json.RawMessage, error) {
	raw := decision.Field(value, "value")
	if raw == nil {
		return nil, request.InvalidValue(k, "value")
	}
	return raw, nil
}
