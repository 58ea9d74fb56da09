package testbed

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// Secrets are the certificates, keys, and tokens of a cluster. Change the exported fields with
// [Cluster.ChangeSecrets].
type Secrets struct {
	nodetest.Secrets

	// Next is an authority for later. Clients already trust it.
	Next *tlstest.Authority
	// EncryptCalls sets cluster.tls. Nodes need a restart for it.
	EncryptCalls bool

	identity atomic.Pointer[Identity] // of clients
	trusted  *x509.CertPool           // by clients
	clientCA string                   // the same, as PEM
	redis    *tlstest.Authority       // nil: no encryption
	bus      tlstest.Pair             // the certificate of all clients of Redis
}

// PeerSecret is cluster.peer_secret.
const PeerSecret = "chaos"

const redisPassword = "chaos"

// protectedPorts returns the keys of a node that protect its ports.
func protectedPorts(cfg *Config) string {
	const format = "auth: {mode: tokens, tokens_file: %s}\ntls: {cert: %s, key: %s%s}\n"
	if cfg.Plaintext {
		return ""
	}
	var clients string
	if cfg.MutualTLS {
		clients = option("client_ca", nodetest.CAFile) + option("client_auth", "require")
	}
	return fmt.Sprintf(format, nodetest.TokensFile, nodetest.CertFile, nodetest.KeyFile, clients)
}

// createSecrets creates the first secrets.
func (c *Cluster) createSecrets() error {
	s := &c.Secrets
	s.Secrets = nodetest.NewSecrets(c.cfg.Dir)
	s.Next = tlstest.NewAuthority(c.cfg.Dir)
	authority := s.Authorities[0]
	both, err := nodetest.Concatenate(authority.File, s.Next.File)
	if err != nil {
		return err
	}
	s.trusted = x509.NewCertPool()
	s.trusted.AppendCertsFromPEM([]byte(both))
	s.clientCA = both
	s.EncryptCalls = !c.cfg.PlaintextCalls
	if c.cfg.MutualTLS {
		s.redis = tlstest.NewAuthority(c.cfg.Dir)
		s.bus = nodetest.IssueCertificate(s.redis, time.Now().Add(nodetest.CertificateTTL))
	}
	s.SetIdentity(Identity{authority.Issue("client").Load(), s.Tokens[0]})
	return s.Write()
}

// ChangeSecrets replaces the files of all nodes, which share them.
func (c *Cluster) ChangeSecrets(change func(*Secrets)) error {
	change(&c.Secrets)
	err := c.Secrets.Write()
	for _, n := range c.Nodes() {
		err = errors.Join(err, n.writeConfig())
	}
	return err
}

// clusterOptions returns keys of a node's section cluster.
func (s *Secrets) clusterOptions() string {
	var keys, files string
	if len(s.GossipKeys) > 0 {
		keys = `["` + strings.Join(s.GossipKeys, `", "`) + `"]`
	}
	if s.EncryptCalls {
		files = fmt.Sprintf("{cert: %s, key: %s, ca: %s}",
			nodetest.CertFile, nodetest.KeyFile, nodetest.CAFile)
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
