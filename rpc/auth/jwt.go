package auth

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// clockSkew is the tolerated difference between the clocks of the issuer and the node.
const clockSkew = time.Minute

// JWTConfig configures a [JWT]. The fields from Spelling on are optional.
//
// The name of a claim may be a path such as realm_access.roles. A member whose own name has the
// dots comes first. A step "*" stands for all members. The value is a text, a whole number, an
// object of objects whose keys count, or a list of these. A member of such an object or list grants
// nothing if it is false or contains a false.
type JWTConfig struct {
	// Issuer and Audience are the expected claims iss and aud. If TenantClaim is "tid", then
	// "{tenantid}" in Issuer stands for that claim, as in multitenant applications of Entra ID.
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
	// AudienceClaim is the claim with the Audience. Default: "aud".
	AudienceClaim string
	// UserClaim makes the tokens those of end users. The caller's name is the one name in this claim,
	// and its tenant the one in TenantClaim. It lacks both otherwise. It has no scope, so ScopeClaim
	// and AdminScope are not needed.
	UserClaim string
	// SeveralTenants gives an end user all names in TenantClaim, however many. They are not patterns.
	SeveralTenants bool
}

// section returns the place of these settings in a node's configuration, for explanations.
func (c *JWTConfig) section() string {
	if c.UserClaim != "" {
		return "gateway.jwt"
	}
	return "auth.jwt"
}

// JWT verifies signed tokens (RFC 7519). It remembers the callers of verified tokens.
type JWT struct {
	cfg       JWTConfig
	audiences *[]string // a pointer keeps the type comparable
	keys      *Keys
	verified  atomic.Pointer[verifiedTokens]
}

// NewJWT returns a verifier of tokens that were signed with the keys.
func NewJWT(cfg JWTConfig, keys *Keys) *JWT {
	return &JWT{cfg: cfg, audiences: &[]string{cfg.Audience}, keys: keys}
}

// WithAudiences returns a verifier that accepts each of these audiences, in place of
// [JWTConfig.Audience].
func (j *JWT) WithAudiences(audiences ...string) *JWT {
	return &JWT{cfg: j.cfg, audiences: new(slices.Clone(audiences)), keys: j.keys}
}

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
	p, r := j.verify(text, keys)
	if r != nil && r.reason == errUnknownKey {
		if newer := j.keys.newer(ctx, keys); newer != keys {
			known = j.verifiedWith(newer)
			p, r = j.verify(text, newer)
		}
	}
	if r != nil {
		return nil, r.reason
	}
	c := j.caller(p)
	known.add(text, verified{c, p.Expiry.Time().Add(clockSkew)})
	return c, nil
}

// payload has the claims of a token with a valid signature.
type payload struct {
	jwt.Claims
	all claims
}

// verify returns the payload of a valid token.
func (j *JWT) verify(text string, keys *keySet) (*payload, *refusal) {
	token, err := jwt.ParseSigned(text, algorithms())
	if e, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, refuse(errBadAlgorithm, "its algorithm is %.20q; let the issuer use one of %s",
			e.Got, algorithms())
	}
	if err != nil {
		return nil, refuse(errMalformed, "it is not a signed JWT; some issuers send opaque or "+
			"encrypted tokens unless the client asks for an audience")
	}
	key, r := j.keyOf(&token.Headers[0], keys)
	if r != nil {
		return nil, r
	}
	p := new(payload)
	switch err := token.Claims(key.key, &p.Claims, &p.all); {
	case errors.Is(err, jose.ErrCryptoFailure):
		return nil, refuse(errBadSignature, "the key %.70q did not sign this text; check that the "+
			"token is whole, and comes from this issuer", key.id)
	case err != nil:
		return nil, refuse(errMalformed, "its claims do not follow RFC 7519: %.200q", err.Error())
	}
	return p, cmp.Or(j.checkIssuer(p, key), j.checkAudience(p), checkTimes(p))
}

// keyOf returns the configured key that a header names. It never follows a URL in the header.
func (j *JWT) keyOf(h *jose.Header, keys *keySet) (*publicKey, *refusal) {
	if h.JSONWebKey != nil || h.ExtraHeaders["x5u"] != nil {
		return nil, refuse(errForeignKey, "its header brings a key in jwk or x5u; nodes trust only "+
			"%s.jwks", j.cfg.section())
	}
	if jku := h.ExtraHeaders["jku"]; jku != nil && (j.keys.url == "" || jku != j.keys.url) {
		url, _ := jku.(string)
		return nil, refuse(errForeignKey, "its jku %.200q differs from %s.jwks", url, j.cfg.section())
	}
	if key := keys.find(h.KeyID, h.Algorithm); key != nil {
		return key, nil
	}
	return nil, refuse(errUnknownKey, "it needs the key %.70q for %s, but %s.jwks has %s",
		h.KeyID, h.Algorithm, j.cfg.section(), keys)
}

// anyDirectory stands for the directory in an issuer of Entra ID.
const anyDirectory = "{tenantid}"

func (j *JWT) checkIssuer(p *payload, key *publicKey) *refusal {
	want := j.cfg.Issuer
	if strings.Contains(want, anyDirectory) {
		// Everybody can own a directory and fill its other claims, so it gets only its own tenant.
		id, _ := p.all["tid"].(string)
		if j.cfg.TenantClaim != "tid" || id == "" || strings.Contains(id, "*") {
			return refuse(errWrongIssuer, "%s in %s.issuer needs tenant_claim: tid, and a token "+
				"with a directory in that claim", anyDirectory, j.cfg.section())
		}
		want = strings.ReplaceAll(want, anyDirectory, id)
		if key.issuer != "" && strings.ReplaceAll(key.issuer, anyDirectory, id) != want {
			return refuse(errWrongIssuer, "its key signs only for %.200q", key.issuer)
		}
	}
	if want != "" && p.Issuer != want {
		return refuse(errWrongIssuer, "its claim iss is %.200q, but %s.issuer is %q", p.Issuer,
			j.cfg.section(), want)
	}
	return nil
}

func (j *JWT) checkAudience(p *payload) *refusal {
	claim := cmp.Or(j.cfg.AudienceClaim, "aud")
	for _, name := range p.all.names(claim) {
		if slices.Contains(*j.audiences, name) {
			return nil
		}
	}
	var quoted []string
	for _, audience := range *j.audiences {
		quoted = append(quoted, strconv.Quote(audience))
	}
	return refuse(errWrongAudience, "%s.audience is %s, but %s; %[1]s.audience_claim selects "+
		"the claim", j.cfg.section(), strings.Join(quoted, " or "), p.all.describe(claim))
}

func checkTimes(p *payload) *refusal {
	now := time.Now()
	at := func(reason RefusedError, claim string, t *jwt.NumericDate) *refusal {
		return refuse(reason, "its claim %s is %s, and the time here is %s", claim,
			t.Time().UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	switch err := p.ValidateWithLeeway(jwt.Expected{Time: now}, clockSkew); {
	case p.Expiry == nil:
		return refuse(errMalformed, "it has no claim exp; ask the issuer for a token that expires")
	case errors.Is(err, jwt.ErrExpired):
		return at(ErrExpired, "exp", p.Expiry)
	case errors.Is(err, jwt.ErrNotValidYet):
		return at(errNotYetValid, "nbf", p.NotBefore)
	case err != nil:
		return at(errNotYetValid, "iat", p.IssuedAt)
	}
	return nil
}

// endUser returns the caller for [JWTConfig.UserClaim].
func (j *JWT) endUser(token *payload) *Caller {
	users, names := token.all.names(j.cfg.UserClaim), token.all.names(j.cfg.TenantClaim)
	hasOneTenant := len(names) == 1 && !strings.Contains(names[0], "*")
	if len(users) != 1 || (!hasOneTenant && !j.cfg.SeveralTenants) {
		return new(Caller)
	}
	// The caller checks the names of the tenants, and folds them.
	slices.Sort(names)
	return &Caller{Name: users[0], Tenants: Tenants{exact: names}}
}

func (j *JWT) caller(token *payload) *Caller {
	if j.cfg.UserClaim != "" {
		return j.endUser(token)
	}
	patterns := slices.DeleteFunc(token.all.names(j.cfg.TenantClaim),
		func(p string) bool { return CheckPattern(p) != nil })
	if j.cfg.Spelling != nil {
		for i, p := range patterns {
			patterns[i] = j.cfg.Spelling.Fold(p)
		}
	}
	tenants, _ := ParseTenants(patterns) // without an invalid pattern, it never fails
	c := &Caller{Name: cmp.Or(token.Subject, "unnamed"), Tenants: tenants, Scope: ScopeRead}
	for _, scopes := range token.all.names(j.cfg.ScopeClaim) {
		if slices.Contains(strings.Fields(scopes), j.cfg.AdminScope) {
			c.Scope |= ScopeAdmin
		}
	}
	return c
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
