package request

import (
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// MaxNameBytes bounds the name of a tenant or a kind. Both share an alphabet.
const MaxNameBytes = 64

// Key names an entry.
type Key struct{ Tenant, Kind, Key string }

// Validate checks the names. Field is the name of the key in the request.
func (k Key) Validate(field string) error {
	if err := ValidateTenant("tenant", k.Tenant); err != nil {
		return err
	}
	return k.ValidateItem(field)
}

// ValidateItem checks the names except the tenant.
func (k Key) ValidateItem(field string) error {
	if problem := NameProblem(k.Kind); problem != "" {
		return InvalidField("kind", problem)
	}
	return ValidateKey(field, k.Key)
}

// ValidateTenant checks the name of a tenant. Field is its name in the request.
func ValidateTenant(field, tenant string) error {
	problem := NameProblem(tenant)
	if problem == "" && IsDots(tenant) {
		problem = `"." and ".." are not names`
	}
	if problem != "" {
		return InvalidField(field, problem)
	}
	return nil
}

// NameProblem describes why s is not [A-Za-z0-9._-]{1,64}. For a valid name, it is empty.
func NameProblem(s string) string {
	if s == "" {
		return "missing"
	}
	if len(s) > MaxNameBytes {
		return "longer than " + strconv.Itoa(MaxNameBytes) + " bytes"
	}
	for i := range len(s) {
		if !isNameByte(s[i]) {
			return "has a character other than A-Z a-z 0-9 . _ -"
		}
	}
	return ""
}

func isNameByte(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' ||
		c == '-' || c == '.' || c == '_'
}

// IsDots reports whether s is "." or "..", which have a special meaning in paths.
func IsDots(s string) bool { return s == "." || s == ".." }

// ValidateKey accepts 1 to 512 bytes of UTF-8 without control characters that can be one
// segment of a path at the origin.
func ValidateKey(field, key string) error {
	if problem := decision.KeyProblem(key); problem != "" {
		return InvalidField(field, problem)
	}
	return nil
}

// ParseDuration reads a field with a duration. Nil is 0.
func ParseDuration(field string, d *durationpb.Duration) (time.Duration, error) {
	if d.GetNanos() <= -1e9 || d.GetNanos() >= 1e9 {
		return 0, InvalidField(field, "is not a duration")
	}
	if d.GetSeconds() < 0 || d.GetNanos() < 0 {
		return 0, InvalidField(field, "negative")
	}
	return d.AsDuration(), nil // saturates: about 292 years
}
