package auth

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"strings"
)

// Scope is a set of permissions that a caller has for its tenants.
type Scope uint8

const (
	// ScopeRead permits reads and watches.
	ScopeRead Scope = 1 << iota
	// ScopeAdmin permits listing, invalidating, dropping, and draining.
	ScopeAdmin
)

// Caller is the authenticated sender of a request. It is immutable, and calls share it.
type Caller struct {
	// Name is for logs.
	Name    string
	Tenants Tenants
	Scope   Scope
	// IsNode marks another node of the cluster, which has authorized its own caller.
	IsNode bool
}

// Equal reports whether two callers have the same name and permissions.
func (c *Caller) Equal(other *Caller) bool {
	return c.Name == other.Name && c.Scope == other.Scope && c.IsNode == other.IsNode &&
		c.Tenants.equal(&other.Tenants)
}

// Authenticate finds the caller that sent a request with these headers.
//
// Errors: [ErrNoKeys]. All others mean that the caller is unknown.
type Authenticate func(ctx context.Context, header http.Header) (*Caller, error)

// Anonymous gives every caller all permissions for all tenants.
func Anonymous(context.Context, http.Header) (*Caller, error) {
	return &Caller{Name: "anonymous", Tenants: AllTenants(), Scope: ScopeRead | ScopeAdmin}, nil
}

// ErrNoKeys means that nobody can verify a token yet, because the keys of its issuer could not be
// read since the start. It is safe to try again.
var ErrNoKeys = errors.New("the keys of the tokens' issuer are not available yet")

// RefusedError is the reason why a caller is unknown. It is a label of a metric.
type RefusedError string

// The reasons for a [RefusedError].
const (
	ErrMissing       RefusedError = "missing"       // neither a token nor a verified certificate
	errMalformed     RefusedError = "malformed"     // not one bearer token, or not a JWT
	errTooLong       RefusedError = "too_long"      // more than 32 KiB
	ErrUnknown       RefusedError = "unknown"       // not in the list of tokens
	ErrExpired       RefusedError = "expired"       // by its own date, or by that in the list
	errNotYetValid   RefusedError = "not_yet_valid" // or issued in the future
	errWrongIssuer   RefusedError = "issuer"        // signed for another issuer
	errWrongAudience RefusedError = "audience"      // signed for another service
	errBadAlgorithm  RefusedError = "algorithm"     // none, HMAC, or unknown
	errForeignKey    RefusedError = "foreign_key"   // the token brings its own key
	errUnknownKey    RefusedError = "unknown_key"   // the issuer does not publish the key
	errBadSignature  RefusedError = "signature"     // made with another key, or for another text
)

// Reasons returns all reasons of this package.
func Reasons() []RefusedError {
	return []RefusedError{
		ErrMissing, errMalformed, errTooLong, ErrUnknown, ErrExpired, errNotYetValid, errWrongIssuer,
		errWrongAudience, errBadAlgorithm, errForeignKey, errUnknownKey, errBadSignature,
	}
}

// Error implements error.
func (r RefusedError) Error() string { return "token refused: " + string(r) }

// maxTokenBytes bounds a token before anything looks at it. Tokens of identity providers with many
// groups have 9 KB and more.
const maxTokenBytes = 32 << 10

// bearer returns the token of a request.
func bearer(header http.Header) (string, error) {
	values := header["Authorization"]
	if len(values) == 0 {
		return "", ErrMissing
	}
	if len(values) > 1 {
		return "", errMalformed
	}
	if len(values[0]) > len("Bearer ")+maxTokenBytes {
		return "", errTooLong
	}
	scheme, token, _ := strings.Cut(values[0], " ")
	if token == "" || !strings.EqualFold(scheme, "Bearer") {
		return "", errMalformed
	}
	return token, nil
}

// hash is the SHA-256 of a token. Maps with hashes as keys do not reveal tokens by their timing.
type hash [sha256.Size]byte

func hashOf(token string) hash {
	var buffer [128]byte // avoids an allocation for most tokens
	return sha256.Sum256(append(buffer[:0], token...))
}
