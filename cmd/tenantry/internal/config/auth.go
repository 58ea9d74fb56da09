package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/rpc/auth"
)

// auth checks the keys of the mode, and refuses the keys of other modes.
func (k checker) auth(a *Auth) {
	standard := map[string]any{}
	for key := range strictyaml.Keys(&Default().Auth) {
		standard[key.Path] = key.Value.Interface()
	}
	for key := range strictyaml.Keys(a) {
		mode := "tokens"
		if strings.HasPrefix(key.Path, "jwt.") {
			mode = "jwt"
		} else if key.Path == "open_console" {
			mode = "none"
		}
		if key.Path != "mode" && mode != a.Mode && !isDefault(key.Value, standard[key.Path]) {
			k.add("auth."+key.Path, "has no effect with auth.mode %s; remove the key, or write mode: %s",
				a.Mode, mode)
		}
	}
	switch {
	case a.Mode == "tokens" && a.TokensFile == "":
		k.add("auth.tokens_file", "is missing; auth.mode tokens needs it")
	case a.Mode == "tokens" && k.readable("auth.tokens_file", a.TokensFile):
		_, err := a.Tokens()
		k.addAll("auth.tokens_file", err)
	case a.Mode == "jwt":
		k.jwt(&a.JWT)
	}
}

func (k checker) jwt(j *JWT) {
	for key := range strictyaml.Keys(j) {
		if key.Value.IsZero() {
			k.add("auth.jwt."+key.Path, "is empty; auth.mode jwt needs it")
		}
	}
	if strings.ContainsFunc(j.AdminScope, isInvisible) {
		k.add("auth.jwt.admin_scope", "%.70q has white space; write one scope", j.AdminScope)
	}
	k.jwks("auth.jwt.jwks", j.JWKS)
}

func (k checker) jwks(key string, source FileOrURL) {
	if !source.isURL() && k.readable(key, File(source)) {
		_, err := source.Keys()
		k.valid(key, err)
	}
}

// Tokens reads the file of mode tokens; see [tokens.Parse].
func (a *Auth) Tokens() (*tokens.File, error) {
	data, err := Read(a.TokensFile)
	if err != nil {
		return nil, err
	}
	return tokens.Parse(string(a.TokensFile), data)
}

// Keys returns the public keys of an issuer. It reads a file, but sends no request to a URL.
func (f FileOrURL) Keys() (*auth.Keys, error) {
	if f.isURL() {
		return auth.KeysFrom(string(f)), nil
	}
	data, err := Read(File(f))
	if err != nil {
		return nil, err
	}
	data = usertext.UTF8(data)
	if err := typed.CheckJSON(string(f), 1, data); err != nil {
		return nil, err
	}
	keys, err := auth.ParseKeys(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f, err)
	}
	return keys, nil
}

// Verifier returns the verifier of mode jwt. Spelling is tenants.case.
func (j *JWT) Verifier(keys *auth.Keys, spelling kinds.Case) *auth.JWT {
	return auth.NewJWT(auth.JWTConfig{
		Issuer: j.Issuer, AudienceClaim: j.AudienceClaim,
		TenantClaim: j.TenantClaim, ScopeClaim: j.ScopeClaim, AdminScope: j.AdminScope,
		Spelling: spelling,
	}, keys).WithAudiences(j.Audience...)
}

// ExplainJWT gets the keys of mode jwt, and judges a token as a node does.
func (c *Config) ExplainJWT(ctx context.Context, token string) (auth.Verdict, error) {
	keys, err := c.Auth.JWT.JWKS.fetch(ctx, "auth.jwt.jwks")
	if err != nil {
		return auth.Verdict{}, err
	}
	return c.Auth.JWT.Verifier(keys, c.Tenants.Case).Explain(token)
}

// fetch gets the public keys from a source, which has this key in the configuration.
func (f FileOrURL) fetch(ctx context.Context, key string) (*auth.Keys, error) {
	keys, err := f.Keys()
	if err == nil && keys.URL() != "" {
		err = keys.Refresh(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot get the keys of %s: %w", key, err)
	}
	return keys, nil
}

// warnings returns the risks of a source of public keys, which has this key in the configuration.
func (f FileOrURL) warnings(key string) (all []string) {
	if u, err := url.Parse(string(f)); err == nil && u.Scheme == "http" &&
		!Address(net.JoinHostPort(u.Hostname(), "80")).Loopback() {
		all = append(all, key+" begins with http, so an attacker on the network can replace "+
			"the keys and sign tokens; use https")
	}
	if keys, err := f.Keys(); err == nil && keys.URL() == "" && keys.Empty() {
		all = append(all, key+" has no public key for signatures, so nodes refuse all tokens")
	}
	return all
}

// Warnings returns risky settings of a valid configuration.
func (a *Auth) Warnings() []string {
	all := a.JWT.JWKS.warnings("auth.jwt.jwks")
	if a.Mode != "tokens" {
		return all
	}
	if a.TokensFile.isPublic() {
		all = append(all, fmt.Sprintf("every user of this machine can read %s; run chmod o-r on it",
			a.TokensFile))
	}
	file, err := a.Tokens()
	if err != nil {
		return all // the node reports it
	}
	all = append(all, file.Slips...)
	for _, t := range file.Tokens {
		if t.Expires == nil {
			continue
		}
		if note, isDue := expiryNote(t.Expires.Time); isDue {
			all = append(all, fmt.Sprintf("%s: the token %s %s; remove or replace it",
				a.TokensFile, t.Name, note))
		}
	}
	return all
}

// FileOrURL is the path of a file, or an http or https URL. It may be empty.
type FileOrURL string

// isURL reports whether it is a URL.
func (f FileOrURL) isURL() bool { return strings.Contains(string(f), "://") }

// UnmarshalText implements [encoding.TextUnmarshaler]. In contrast to a [URL], it accepts a query.
func (f *FileOrURL) UnmarshalText(text []byte) error {
	u, err := url.Parse(string(text))
	if FileOrURL(text).isURL() && (err != nil || u.Scheme != "http" && u.Scheme != "https" ||
		u.Hostname() == "" || u.User != nil || bytes.ContainsFunc(text, isInvisible)) {
		return errors.New("is neither a file nor a URL; write https://host/path without a password")
	}
	*f = FileOrURL(text)
	return nil
}

// MarshalText implements [encoding.TextMarshaler]; see [File.MarshalText].
func (f FileOrURL) MarshalText() ([]byte, error) {
	if f.isURL() {
		return []byte(f), nil
	}
	return File(f).MarshalText()
}
