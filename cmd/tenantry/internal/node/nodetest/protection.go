package nodetest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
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
	authority := tlstest.NewAuthority(tb.TempDir())
	// Nodes warn of a certificate that expires within 14 days.
	pair := IssueCertificate(authority, time.Now().AddDate(1, 0, 0))
	token, hash := tokens.Generate()
	tokensFile := WriteFile(tb, "tokens.yaml",
		`tokens: [{name: test, tenants: ["*"], scope: admin, sha256: "`+hash+`"}]`)
	forClients := []string{
		"TENANTRY_TLS_CERT=" + pair.Cert,
		"TENANTRY_TLS_KEY=" + pair.Key,
		"TENANTRY_AUTH_MODE=tokens",
		"TENANTRY_AUTH_TOKENS_FILE=" + tokensFile,
	}
	return &Protection{
		Access:        Access{TLS: &tls.Config{RootCAs: authority.Pool()}, Token: token},
		Certificate:   pair,
		authority:     authority,
		nodeVariables: slices.Concat(forClients, ProtectPeers(authority, pair)),
	}
}

// CommandVariables returns the variables with which a command calls the nodes.
func (p *Protection) CommandVariables() []string {
	return []string{"TENANTRY_CA=" + p.authority.File, "TENANTRY_TOKEN=" + p.Access.Token}
}

// IssueCertificate returns a certificate that a node on 127.0.0.1 shows to clients and to peers.
func IssueCertificate(authority *tlstest.Authority, end time.Time) tlstest.Pair {
	return authority.Sign(&x509.Certificate{
		DNSNames:    []string{"tenantry-node"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotAfter:    end,
	})
}

// ProtectPeers returns the variables for cluster.tls, a new gossip key, and a new peer secret. It
// is the part of a [Protection] for nodes whose file already protects their clients.
func ProtectPeers(authority *tlstest.Authority, pair tlstest.Pair) []string {
	return []string{
		"TENANTRY_CLUSTER_TLS_CERT=" + pair.Cert,
		"TENANTRY_CLUSTER_TLS_KEY=" + pair.Key,
		"TENANTRY_CLUSTER_TLS_CA=" + authority.File,
		"TENANTRY_CLUSTER_SECRET_KEYS=" + newSecret(),
		"TENANTRY_CLUSTER_PEER_SECRET=" + newSecret(),
	}
}

func newSecret() string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // it never fails
	return base64.StdEncoding.EncodeToString(secret)
}
