package auth

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Verdict tells an operator how a node judges a token. It quotes claims, so do not log it.
type Verdict struct {
	// Caller is nil if the token is refused.
	Caller *Caller
	// Expires is the claim exp of an accepted token.
	Expires time.Time
	// Refused is empty if the token is accepted.
	Refused RefusedError
	// Notes say why the token is refused, or why it lacks a permission.
	Notes []string
}

// Explain judges a token with the current keys, by the rules of [JWT.Authenticate].
//
// Errors: [ErrNoKeys].
func (j *JWT) Explain(token string) (Verdict, error) {
	keys := j.keys.current.Load()
	if keys == nil {
		return Verdict{}, ErrNoKeys
	}
	_, err := bearer(http.Header{"Authorization": {"Bearer " + token}})
	if errors.Is(err, errTooLong) {
		return refuse(errTooLong, "it has %d bytes, and may have %d; let the issuer leave "+
			"out claims such as groups", len(token), maxTokenBytes).verdict(), nil
	}
	p, r := j.verify(token, keys)
	if r != nil {
		return r.verdict(), nil
	}
	c := j.caller(p)
	return Verdict{Caller: c, Expires: p.Expiry.Time(), Notes: j.notes(c, p.all)}, nil
}

// notes explains the permissions that a caller lacks.
func (j *JWT) notes(c *Caller, all claims) (notes []string) {
	if j.cfg.UserClaim != "" {
		return j.endUserNotes(c, all)
	}
	for _, name := range all.names(j.cfg.TenantClaim) {
		if CheckPattern(name) != nil {
			notes = append(notes, fmt.Sprintf("%.70q is not a valid name of a tenant", name))
		}
	}
	if len(c.Tenants.Patterns()) == 0 {
		notes = append(notes, "no tenant by auth.jwt.tenant_claim: "+all.describe(j.cfg.TenantClaim))
	}
	if c.Scope&ScopeAdmin == 0 {
		notes = append(notes, fmt.Sprintf("an admin needs %q, but %s", j.cfg.AdminScope,
			all.describe(j.cfg.ScopeClaim)))
	}
	return notes
}

// endUserNotes describes the first claim that does not have exactly one name.
func (j *JWT) endUserNotes(c *Caller, all claims) []string {
	if len(all.names(j.cfg.UserClaim)) != 1 {
		return []string{all.describe(j.cfg.UserClaim)}
	}
	if tenant := c.Tenants.Single(); tenant == "" || strings.Contains(tenant, "*") {
		return []string{all.describe(j.cfg.TenantClaim)}
	}
	return nil
}

// describe shows the names in a claim, or the claims to choose from.
func (c *claims) describe(path string) string {
	if names := c.names(path); len(names) > 0 {
		return fmt.Sprintf("the claim %s has %.200q", path, names)
	}
	for name, value := range *c {
		if (path == name || strings.HasPrefix(path, name+".")) && hasFalse(value) {
			return fmt.Sprintf("the claim %s has no name; a field that contains false grants nothing",
				path)
		}
	}
	return fmt.Sprintf("the claim %s is missing or has no name; the claims are %.200q", path,
		paths(*c, "", 3))
}

// paths returns the paths of the members of an object, down to a depth.
func paths(object map[string]any, prefix string, depth int) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if inner, _ := object[name].(map[string]any); len(inner) > 0 && depth > 1 {
			all = append(all, paths(inner, prefix+name+".", depth-1)...)
		} else {
			all = append(all, prefix+name)
		}
	}
	return all
}

// refusal is a reason with its details, which only [JWT.Explain] shows.
type refusal struct {
	reason RefusedError
	detail string
}

func refuse(reason RefusedError, format string, args ...any) *refusal {
	return &refusal{reason, fmt.Sprintf(format, args...)}
}

func (r *refusal) verdict() Verdict { return Verdict{Refused: r.reason, Notes: []string{r.detail}} }
