package explain

import (
	"encoding/json"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// Report has the inputs of the decisions about one user.
type Report struct {
	Tenant string `json:"tenant"`
	User   string `json:"user"`
	Status Part   `json:"status"`
	// Roles is nil if the status does not tell them.
	Roles []Part `json:"roles"`
	Plan  Part   `json:"plan"`
	// Payer is "user", "account", or "tenant".
	Payer   string `json:"payer"`
	Balance Part   `json:"balance"`
}

// IsComplete reports whether no part is unavailable or unusable.
func (r *Report) IsComplete() bool {
	parts := append([]Part{r.Status, r.Plan, r.Balance}, r.Roles...)
	return !slices.ContainsFunc(parts, func(p Part) bool {
		return p.State == Unavailable || p.State == Unusable
	})
}

// State says what is known about a part.
type State string

// The states of a part.
const (
	Found       State = "found"
	Absent      State = "absent"      // the origin has no such item
	Unavailable State = "unavailable" // the read failed, so the item may exist
	Unusable    State = "unusable"    // the item has a value that decisions cannot read
	Unused      State = "unused"      // the configuration leaves it out of decisions
)

// Part is one entry. A member that decisions ignore appears only in a note.
type Part struct {
	Key   string `json:"key,omitempty"`
	State State  `json:"state"`

	Status      string      `json:"status,omitempty"`
	Name        string      `json:"name,omitempty"` // of a plan, for people
	Permissions []string    `json:"permissions,omitzero"`
	Except      []string    `json:"except,omitempty"`
	Credits     json.Number `json:"availableCredits,omitempty"`
	Unlimited   bool        `json:"unlimited,omitempty"`

	Notes     []string  `json:"notes,omitempty"`
	Freshness Freshness `json:"freshness,omitzero"`
}

func (p *Part) note(text string) { p.Notes = append(p.Notes, text) }

// unread returns a part without an entry.
func unread(state State, why string) Part { return Part{State: state, Notes: []string{why}} }

// Freshness is nil inside if no node has answered for the part.
type Freshness struct{ *tenantryv1.Freshness }

// MarshalJSON returns the JSON of the API.
func (f Freshness) MarshalJSON() ([]byte, error) { return protojson.Marshal(f.Freshness) }
