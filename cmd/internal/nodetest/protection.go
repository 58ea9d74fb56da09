package nodetest

import (
	"crypto/tls"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// Protection is the setup of docs/security.md: tokens, TLS for clients and between nodes, and
// encrypted gossip. The nodes of a cluster share one. Its variables override their files. Replicas
// ignore those for peers.
type Protection struct {
	Access      Access       // to all tenants, with the scope admin
	Certificate tlstest.Pair // of all nodes, for 127.0.0.1

	authority     *tlstest.Authority
	nodeVariables []string
}

// NewProtection creates the certificates and the secrets.
func NewProtection(tb testing.TB) *Protection {
	tb.Helper()
	dir := tb.TempDir()
	s := NewSecrets(dir)
	s.Scope = "admin"
	if err := s.Write(); err != nil {
		tb.Fatal(err)
	}
	authority := s.Authorities[0]
	forClients := []string{
		"TENANTRY_TLS_CERT=" + s.Node.Cert,
		"TENANTRY_TLS_KEY=" + s.Node.Key,
		"TENANTRY_AUTH_MODE=tokens",
		"TENANTRY_AUTH_TOKENS_FILE=" + filepath.Join(dir, TokensFile),
	}
	return &Protection{
		Access:        Access{TLS: &tls.Config{RootCAs: authority.Pool()}, Token: s.Tokens[0]},
		Certificate:   s.Node,
		authority:     authority,
		nodeVariables: slices.Concat(forClients, ProtectPeers(authority, s.Node)),
	}
}

// CommandVariables returns the variables with which a command calls the nodes.
func (p *Protection) CommandVariables() []string {
	return []string{"TENANTRY_CA=" + p.authority.File, "TENANTRY_TOKEN=" + p.Access.Token}
}

// ProtectPeers returns the variables for cluster.tls, a new gossip key, and a new peer secret. It
// is the part of a [Protection] for nodes whose file already protects their clients.
func ProtectPeers(authority *tlstest.Authority, pair tlstest.Pair) []string {
	return []string{
		"TENANTRY_CLUSTER_TLS_CERT=" + pair.Cert,
		"TENANTRY_CLUSTER_TLS_KEY=" + pair.Key,
		"TENANTRY_CLUSTER_TLS_CA=" + authority.File,
		"TENANTRY_CLUSTER_SECRET_KEYS=" + NewSecret(),
		"TENANTRY_CLUSTER_PEER_SECRET=" + NewSecret(),
	}
}
