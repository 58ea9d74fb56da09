package nodetest

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// Secrets are the certificates, keys, and tokens of docs/security.md. The nodes of a cluster share
// them.
type Secrets struct {
	// Authorities are those that nodes trust.
	Authorities []*tlstest.Authority
	// Node is the certificate that all nodes show to clients and to each other.
	Node tlstest.Pair
	// Tokens are those that nodes accept, for all tenants.
	Tokens []string
	// Scope applies to each token. Empty means the default.
	Scope string
	// Expired is a token that nodes know, but refuse. It may be empty.
	Expired string
	// GossipKeys is cluster.secret_keys.
	GossipKeys []string

	dir      string
	versions int // of the files
}

// The files that [Secrets.Write] writes, from the folder of the secrets.
const (
	CAFile     = mounted + "/ca.pem"
	CertFile   = mounted + "/cert.pem"
	KeyFile    = mounted + "/key.pem"
	TokensFile = mounted + "/tokens.yaml"

	// mounted is a symbolic link to the folder with the current files, as Kubernetes mounts secrets.
	mounted = "secrets"
)

// NewSecrets returns one authority, one token, and one key for the gossip. The folder gets their
// files.
func NewSecrets(dir string) Secrets {
	authority := tlstest.NewAuthority(dir)
	return Secrets{
		Authorities: []*tlstest.Authority{authority},
		Node:        IssueCertificate(authority, time.Now().Add(CertificateTTL)),
		Tokens:      []string{NewSecret()},
		GossipKeys:  []string{NewSecret()},
		dir:         dir,
	}
}

// CertificateTTL is long enough that no warning and no alert mentions the certificate.
const CertificateTTL = 90 * 24 * time.Hour

// IssueCertificate returns a certificate that a node on 127.0.0.1 shows to clients and to peers.
func IssueCertificate(authority *tlstest.Authority, end time.Time) tlstest.Pair {
	return authority.Sign(&x509.Certificate{
		DNSNames:    []string{"tenantry-node"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotAfter:    end,
	})
}

// NewSecret returns a token, a peer secret, or a key for the gossip.
func NewSecret() string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	return base64.StdEncoding.EncodeToString(secret)
}

// Write replaces all files in one step, because nodes may read them at any time.
func (s *Secrets) Write() error {
	s.versions++
	folder := fmt.Sprint(mounted, "-", s.versions)
	if err := s.writeTo(filepath.Join(s.dir, folder)); err != nil {
		return err
	}
	link := filepath.Join(s.dir, mounted)
	if err := os.Symlink(folder, link+".new"); err != nil {
		return err
	}
	return os.Rename(link+".new", link)
}

// writeTo writes all files to a new folder.
func (s *Secrets) writeTo(folder string) error {
	if err := os.Mkdir(folder, 0o700); err != nil {
		return err
	}
	write := func(file, text string) error {
		return os.WriteFile(filepath.Join(folder, filepath.Base(file)), []byte(text), 0o600)
	}
	var authorities []string
	for _, a := range s.Authorities {
		authorities = append(authorities, a.File)
	}
	for file, sources := range map[string][]string{
		CAFile: authorities, CertFile: {s.Node.Cert}, KeyFile: {s.Node.Key},
	} {
		text, err := Concatenate(sources...)
		if err == nil {
			err = write(file, text)
		}
		if err != nil {
			return err
		}
	}
	return write(TokensFile, s.tokens())
}

// Concatenate joins the contents of some files, such as CA certificates.
func Concatenate(files ...string) (string, error) {
	var text strings.Builder
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		text.Write(data)
	}
	return text.String(), nil
}

// tokens returns the text of auth.tokens_file.
func (s *Secrets) tokens() string {
	var scope string
	if s.Scope != "" {
		scope = ", scope: " + s.Scope
	}
	var text strings.Builder
	add := func(token, more string) {
		const format = `  - {name: client-%x, sha256: "%x", tenants: ["*"]%s}` + "\n"
		hash := sha256.Sum256([]byte(token))
		fmt.Fprintf(&text, format, hash[:4], hash, scope+more)
	}
	text.WriteString("tokens:\n")
	for _, token := range s.Tokens {
		add(token, "")
	}
	if s.Expired != "" {
		add(s.Expired, ", expires: 2020-01-01")
	}
	return text.String()
}
