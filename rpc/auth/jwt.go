package auth

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// clockSkew is the tolerated difference between the clocks of the issuer and the node.
const clockSkew = time.Minute

// JWTConfig configures a [JWT]. All fields but Spelling are required.
type JWTConfig struct {
	// Issuer and Audience are the expected claims iss and aud.
	Issuer, Audience string
	// TenantClaim is the claim with the caller's tenants: one pattern or a list; see [ParseTenants].
	// Texts that are not patterns match no tenant.
	TenantClaim string
	// ScopeClaim is the claim with the caller's scopes: a list, or a text with spaces between them.
	ScopeClaim string
	// AdminScope is the scope that gives [ScopeAdmin]. Every valid token has [ScopeRead].
	AdminScope string
	// Spelling folds the tenants of the claim. Nil: they stay as they are.
	Spelling interface{ Fold(name string) string }
}

// JWT verifies signed tokens (RFC 7519). It remembers the callers of verified tokens.
type JWT struct {
	cfg      JWTConfig
	keys     *Keys
	verified atomic.Pointer[verifiedTokens]
}

// NewJWT returns a verifier of tokens that were signed with the keys.
func NewJWT(cfg JWTConfig, keys *Keys) *JWT { return &JWT{cfg: cfg, keys: keys} }

// Authenticate is an [Authenticate].
func (j *JWT) Authenticate(ctx context.Context, header http.Header) (*Caller, error) {
	text, err := bearer(header)
	if err != nil {
		return nil, err
	}
	keys := j.keys.current.Load()
	if keys == nil {
		return nil, ErrNoKeys
	}
	known := j.verifiedWith(keys)
	if v, ok := known.get(text); ok {
		if time.Now().After(v.expires) {
			return nil, ErrExpired
		}
		return v.caller, nil
	}
	v, err := j.verify(text, keys)
	if errors.Is(err, ErrUnknownKey) {
		if newer := j.keys.newer(ctx, keys); newer != keys {
			known = j.verifiedWith(newer)
			v, err = j.verify(text, newer)
		}
	}
	if err != nil {
		return nil, err
	}
	known.add(text, v)
	return v.caller, nil
}

// verify returns the caller of a valid token.
func (j *JWT) verify(text string, keys *keySet) (v verified, err error) {
	token, err := jwt.ParseSigned(text, []jose.SignatureAlgorithm{jose.RS256, jose.ES256, jose.EdDSA})
	if _, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return v, ErrBadAlgorithm
	}
	if err != nil {
		return v, ErrMalformed
	}
	h := &token.Headers[0]
	if h.JSONWebKey != nil || h.ExtraHeaders["jku"] != nil || h.ExtraHeaders["x5u"] != nil {
		return v, ErrForeignKey
	}
	key := keys.find(h.KeyID, h.Algorithm)
	if key == nil {
		return v, ErrUnknownKey
	}
	var standard jwt.Claims
	var all map[string]any
	if err := token.Claims(key, &standard, &all); errors.Is(err, jose.ErrCryptoFailure) {
		return v, ErrBadSignature
	} else if err != nil || standard.Expiry == nil {
		return v, ErrMalformed
	}
	if err := j.validate(&standard); err != nil {
		return v, err
	}
	return verified{j.caller(&standard, all), standard.Expiry.Time().Add(clockSkew)}, nil
}

func (j *JWT) validate(c *jwt.Claims) error {
	err := c.ValidateWithLeeway(jwt.Expected{
		Issuer: j.cfg.Issuer, AnyAudience: jwt.Audience{j.cfg.Audience}, Time: time.Now(),
	}, clockSkew)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, jwt.ErrInvalidIssuer):
		return ErrWrongIssuer
	case errors.Is(err, jwt.ErrInvalidAudience):
		return ErrWrongAudience
	case errors.Is(err, jwt.ErrExpired):
		return ErrExpired
	}
	return ErrNotYetValid
}

func (j *JWT) caller(standard *jwt.Claims, all map[string]any) *Caller {
	patterns := slices.DeleteFunc(texts(all[j.cfg.TenantClaim]),
		func(p string) bool { return CheckPattern(p) != nil })
	if j.cfg.Spelling != nil {
		for i, p := range patterns {
			patterns[i] = j.cfg.Spelling.Fold(p)
		}
	}
	tenants, _ := ParseTenants(patterns) // without an invalid pattern, it never fails
	c := &Caller{Name: cmp.Or(standard.Subject, "unnamed"), Tenants: tenants, Scope: ScopeRead}
	for _, scopes := range texts(all[j.cfg.ScopeClaim]) {
		if slices.Contains(strings.Fields(scopes), j.cfg.AdminScope) {
			c.Scope |= ScopeAdmin
		}
	}
	return c
}

// texts returns the texts of a claim, which may be a list. It leaves out everything else.
func texts(claim any) (all []string) {
	if text, ok := claim.(string); ok {
		return []string{text}
	}
	list, _ := claim.([]any)
	for _, item := range list {
		if text, ok := item.(string); ok {
			all = append(all, text)
		}
	}
	return all
}

// verifiedWith returns the tokens that were verified with the keys. New keys begin a new list, so
// that a token does not outlive its key.
func (j *JWT) verifiedWith(keys *keySet) *verifiedTokens {
	known := j.verified.Load()
	if known == nil || known.keys != keys {
		known = &verifiedTokens{keys: keys, callers: make(map[string]verified)}
		j.verified.Store(known)
	}
	return known
}

// Bounds of the verified tokens. A caller takes about as much memory as its token.
const (
	maxVerified      = 20_000
	maxVerifiedBytes = 32 << 20
)

// verifiedTokens remembers the callers of tokens, because verifying a signature takes far longer.
// It finds them by the whole token, because a SHA-256 would take longer than all other steps.
type verifiedTokens struct {
	keys *keySet

	mu      sync.RWMutex
	callers map[string]verified // by token
	bytes   int                 // of the tokens
}

type verified struct {
	caller  *Caller
	expires time.Time // including the clock skew
}

func (t *verifiedTokens) get(token string) (v verified, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	v, ok = t.callers[token]
	return v, ok
}

// add remembers a token. If there is no room, it forgets all others: they are verified again with
// their next call.
func (t *verifiedTokens) add(token string, v verified) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.callers) >= maxVerified || t.bytes+len(token) > maxVerifiedBytes {
		clear(t.callers)
		t.bytes = 0
	}
	if _, ok := t.callers[token]; !ok {
		t.bytes += len(token)
	}
	t.callers[token] = v
}
