// Package tokens reads the file of auth.tokens_file.
package tokens

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding"
	"encoding/base64"
	"encoding/hex"
	"strings"
	"time"
	"unicode"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
	"github.com/tenantry/tenantry/rpc/auth"
)

// File is the content of a tokens file.
type File struct {
	Tokens []Token `yaml:"tokens" doc:"the tokens that clients can send"`
	// Slips warn of the typing mistakes in the values of the file. This is not a key.
	Slips []string
}

// Token describes a token without its secret. [strictyaml.Encode] writes one as its entry in the
// file.
type Token struct {
	// Name is unique in the file. It has 1 to 253 bytes, so a DNS name fits.
	Name string `yaml:"name" doc:"unique name; logs show it instead of the token"`
	// SHA256 is in lowercase hex. [Generate] returns it.
	SHA256 string `yaml:"sha256" doc:"SHA-256 of the token's bytes in lowercase hex"`
	// Tenants are patterns of [auth.ParseTenants]. There is at least one.
	Tenants []string `yaml:"tenants" doc:"names of tenants, prefixes with *, or [\"*\"]"`
	// Scope is read or admin. Parse sets read as the default.
	Scope string `yaml:"scope" oneof:"read|admin" doc:"read, or admin to also list, invalidate, drop, and drain"`
	// Expires is nil for a token that never expires.
	Expires *Time `yaml:"expires" doc:"time from which the token is invalid"`
}

// Expired reports whether the token is no longer valid.
func (t *Token) Expired(now time.Time) bool {
	return t.Expires != nil && !now.Before(t.Expires.Time)
}

// List returns the tokens of a file from [Parse] as a node uses them.
func (f *File) List() *auth.Tokens {
	all := make([]auth.Token, len(f.Tokens))
	for i := range f.Tokens {
		t := &f.Tokens[i]
		c := &all[i].Caller
		c.Name, c.Scope = t.Name, auth.ScopeRead
		c.Tenants, _ = auth.ParseTenants(t.Tenants) // Parse has checked both
		_, _ = hex.Decode(all[i].SHA256[:], []byte(t.SHA256))
		if t.Scope == "admin" {
			c.Scope |= auth.ScopeAdmin
		}
		if t.Expires != nil {
			all[i].Expires = t.Expires.Time
		}
	}
	return auth.NewTokens(all)
}

// Time is a time in a format of [typed.Time].
type Time struct{ time.Time }

var _ encoding.TextUnmarshaler = (*Time)(nil)

// UnmarshalText implements [encoding.TextUnmarshaler].
func (t *Time) UnmarshalText(text []byte) (err error) {
	t.Time, err = typed.Time(string(text))
	return err
}

// Generate returns a new token and the text for [Token.SHA256].
func Generate() (token, hash string) {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	// The prefix lets scanners find leaked tokens.
	token = "tenantry_" + base64.RawURLEncoding.EncodeToString(secret)
	return token, hashOf(token)
}

func hashOf(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

// Find returns the entry of a token, or nil.
func (f *File) Find(token string) *Token {
	hash := hashOf(token)
	for i := range f.Tokens {
		if f.Tokens[i].SHA256 == hash {
			return &f.Tokens[i]
		}
	}
	return nil
}

// Parse reads the text of a tokens file. The name of the file appears in messages. An invalid file
// returns a [*strictyaml.ProblemsError] with all problems, each with its line and key.
func Parse(file string, data []byte) (*File, error) {
	document := strictyaml.Parse(file, data)
	f := &File{Slips: document.Slips()}
	r := document.Decode(f)
	if !r.Given("tokens") && r.Err() == nil {
		// The file may be empty because somebody is writing it.
		r.Add("tokens", "is missing; write tokens: [] if nobody may have access")
	}
	c := checker{r: r, names: map[string]string{}, hashes: map[string]string{}}
	for i := range f.Tokens {
		c.check(strictyaml.Index("tokens", i), &f.Tokens[i])
	}
	if err := r.Err(); err != nil {
		return nil, err
	}
	return f, nil
}

// checker finds the mistakes that the decoder cannot see.
type checker struct {
	r             *strictyaml.Report
	names, hashes map[string]string // value → place of its first key
}

func (c *checker) check(at string, t *Token) {
	if t.Scope == "" {
		t.Scope = "read"
	}
	t.SHA256 = typed.Word(t.SHA256) // Windows prints hashes in upper case
	c.name(at+".name", t.Name)
	c.hash(at+".sha256", t.SHA256)
	if len(t.Tenants) == 0 {
		c.add(at+".tenants", `names no tenant; write names such as ["123", "acme-*"], or ["*"] for all`)
	}
	for i, pattern := range t.Tenants {
		if err := auth.CheckPattern(pattern); err != nil {
			c.add(strictyaml.Index(at+".tenants", i), "%v", err)
		}
	}
}

func (c *checker) name(key, name string) {
	switch {
	case name == "":
		c.add(key, "is missing; write a unique name such as crm-backend")
	case len(name) > 253 || strings.TrimSpace(name) != name ||
		strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		c.add(key, "%.70q is not a name; write at most 253 visible characters", name)
	default:
		c.unique(c.names, key, name)
	}
}

// hash does not quote the text, which may be a token.
func (c *checker) hash(key, hash string) {
	switch raw, err := hex.DecodeString(hash); {
	case hash == "":
		c.add(key, "is missing; write the SHA-256 of the token")
	case err != nil || len(raw) != sha256.Size:
		c.add(key, "is not a SHA-256; write 64 characters of hex")
	default:
		c.unique(c.hashes, key, hash)
	}
}

func (c *checker) unique(first map[string]string, key, value string) {
	if place, ok := first[value]; ok {
		c.add(key, "is a duplicate of %s; each token needs its own", place)
		return
	}
	first[value] = c.r.Place(key)
}

// add adds a problem, unless the decoder has found one with the key.
func (c *checker) add(key, format string, args ...any) {
	if !c.r.HasProblem(key) {
		c.r.Add(key, format, args...)
	}
}
