package testbed

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// Secrets are the certificates, keys, and tokens of a cluster. Change the exported fields with
// [Cluster.ChangeSecrets].
type Secrets struct {
	// Authorities are those that nodes trust. Next is one for later. Clients trust both.
	Authorities []*tlstest.Authority
	Next        *tlstest.Authority
	// Node is the certificate that all nodes show to clients and to each other.
	Node tlstest.Pair
	// Tokens are those that nodes accept.
	Tokens []string
	// Expired is a token that nodes know, but refuse. It may be empty.
	Expired string
	// GossipKeys is cluster.secret_keys.
	GossipKeys []string
	// EncryptCalls sets cluster.tls. Nodes need a restart for it.
	EncryptCalls bool

	identity atomic.Pointer[Identity] // of clients
	trusted  *x509.CertPool           // by clients
	clientCA string                   // the same, as PEM
	redis    *tlstest.Authority       // nil: no encryption
	bus      tlstest.Pair             // the certificate of all clients of Redis
	versions int                      // of the files
}

// PeerSecret is cluster.peer_secret.
const PeerSecret = "chaos"

const (
	redisPassword = "chaos"
	// mounted is a symbolic link to the folder with the current files, as Kubernetes mounts secrets.
	mounted = "secrets"
)

// protectedPorts returns the keys of a node that protect its ports.
func protectedPorts(cfg *Config) string {
	const format = `auth: {mode: tokens, tokens_file: secrets/tokens.yaml}
tls: {cert: secrets/cert.pem, key: secrets/key.pem%s}
`
	switch {
	case cfg.Plaintext:
		return ""
	case cfg.MutualTLS:
		return fmt.Sprintf(format, ", client_ca: secrets/ca.pem, client_auth: require")
	}
	return fmt.Sprintf(format, "")
}

// createSecrets creates the first secrets.
func (c *Cluster) createSecrets() error {
	authority, next := tlstest.NewAuthority(c.cfg.Dir), tlstest.NewAuthority(c.cfg.Dir)
	both, err := concatenate(authority.File, next.File)
	if err != nil {
		return err
	}
	s, token := &c.Secrets, NewSecret()
	s.trusted = x509.NewCertPool()
	s.trusted.AppendCertsFromPEM(both)
	s.clientCA = string(both)
	s.EncryptCalls = !c.cfg.PlaintextCalls
	if c.cfg.MutualTLS {
		s.redis = tlstest.NewAuthority(c.cfg.Dir)
		s.bus = IssueNode(s.redis, CertificateTTL)
	}
	s.SetIdentity(Identity{authority.Issue("client").Load(), token})
	return c.ChangeSecrets(func(s *Secrets) {
		s.Authorities, s.Next = []*tlstest.Authority{authority}, next
		s.Node = IssueNode(authority, CertificateTTL)
		s.GossipKeys, s.Tokens = []string{NewSecret()}, []string{token}
	})
}

// CertificateTTL is long enough that no alert mentions the certificate.
const CertificateTTL = 90 * 24 * time.Hour

// IssueNode returns a certificate for all nodes.
func IssueNode(a *tlstest.Authority, ttl time.Duration) tlstest.Pair {
	return a.Sign(&x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"tenantry-node"},
		NotAfter: time.Now().Add(ttl),
	})
}

// NewSecret returns a token, or a key for the gossip.
func NewSecret() string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	return base64.StdEncoding.EncodeToString(secret)
}

// ChangeSecrets replaces the files of all nodes, which share them.
func (c *Cluster) ChangeSecrets(change func(*Secrets)) error {
	s := &c.Secrets
	change(s)
	s.versions++
	folder, link := fmt.Sprint(mounted, "-", s.versions), filepath.Join(c.cfg.Dir, mounted)
	err := s.write(filepath.Join(c.cfg.Dir, folder))
	if err == nil {
		err = os.Symlink(folder, link+".new")
	}
	if err == nil {
		err = os.Rename(link+".new", link)
	}
	for _, n := range c.Nodes() {
		err = errors.Join(err, c.write(n.Name+".yaml", n.config()))
	}
	return err
}

// write writes all files to a new folder.
func (s *Secrets) write(folder string) error {
	if err := os.Mkdir(folder, 0o700); err != nil {
		return err
	}
	var authorities []string
	for _, a := range s.Authorities {
		authorities = append(authorities, a.File)
	}
	for name, sources := range map[string][]string{
		"ca.pem": authorities, "cert.pem": {s.Node.Cert}, "key.pem": {s.Node.Key},
	} {
		text, err := concatenate(sources...)
		if err == nil {
			err = os.WriteFile(filepath.Join(folder, name), text, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(folder, "tokens.yaml"), []byte(s.tokensFile()), 0o600)
}

func concatenate(files ...string) (text []byte, err error) {
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		text = append(text, data...)
	}
	return text, nil
}

func (s *Secrets) tokensFile() string {
	var text strings.Builder
	text.WriteString("tokens:\n")
	for _, token := range s.Tokens {
		hash := sha256.Sum256([]byte(token))
		fmt.Fprintf(&text, "  - {name: client-%x, sha256: \"%x\", tenants: [\"*\"]}\n", hash[:4], hash)
	}
	if s.Expired != "" {
		fmt.Fprintf(&text, "  - {name: old, sha256: \"%x\", tenants: [\"*\"], expires: 2020-01-01}\n",
			sha256.Sum256([]byte(s.Expired)))
	}
	return text.String()
}

// clusterOptions returns keys of a node's section cluster.
func (s *Secrets) clusterOptions() string {
	var keys, files string
	if len(s.GossipKeys) > 0 {
		keys = `["` + strings.Join(s.GossipKeys, `", "`) + `"]`
	}
	if s.EncryptCalls {
		files = "{cert: secrets/cert.pem, key: secrets/key.pem, ca: secrets/ca.pem}"
	}
	return option("secret_keys", keys) + option("tls", files)
}

// redisOptions returns keys of a node's section redis.
func (s *Secrets) redisOptions() string {
	if s.redis == nil {
		return ""
	}
	return option("password", redisPassword) + option("tls", fmt.Sprintf(
		"{enabled: true, ca: %s, cert: %s, key: %s}", s.redis.File, s.bus.Cert, s.bus.Key))
}

// redisArguments returns the arguments with which a redis-server listens on a port.
func (s *Secrets) redisArguments(port string) []string {
	if s.redis == nil {
		return []string{"--port", port}
	}
	server := s.redis.Issue("127.0.0.1")
	return []string{
		"--port", "0", "--tls-port", port, "--tls-auth-clients", "yes", "--requirepass", redisPassword,
		"--tls-cert-file", server.Cert, "--tls-key-file", server.Key, "--tls-ca-cert-file", s.redis.File,
	}
}

// redisTLS returns the settings of this process's connections to Redis.
func (s *Secrets) redisTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: s.redis.Pool(),
		Certificates: []tls.Certificate{s.bus.Load()},
	}
}
