package testbed

import (
	"crypto/tls"
	"math/rand/v2"
	"net/http"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// Identity is how a client identifies itself. The zero value shows no certificate and no token.
type Identity struct {
	Certificate tls.Certificate
	Token       string
}

// SetIdentity changes the identity of the clients from [Cluster.NewClient].
func (s *Secrets) SetIdentity(i Identity) { s.identity.Store(&i) }

// Identity returns the identity of the clients from [Cluster.NewClient]. In plaintext, it is the
// zero value.
func (s *Secrets) Identity() Identity {
	if i := s.identity.Load(); i != nil {
		return *i
	}
	return Identity{}
}

// ClientCA returns the authorities that clients trust, as PEM; empty in plaintext.
func (s *Secrets) ClientCA() string { return s.clientCA }

// ClientTLS returns new settings for a client with the current identity; nil in plaintext.
func (c *Cluster) ClientTLS() *tls.Config {
	if c.cfg.Plaintext {
		return nil
	}
	var server string
	if c.service != nil {
		server = c.service.Host // the certificate names no pod
	}
	return c.Secrets.clientTLS(server, c.Secrets.Identity)
}

// NewClient returns a client of the nodes, with the current identity. With [Config.MutualTLS] it
// opens new connections all the time.
func (c *Cluster) NewClient(t *http.Transport) *http.Client {
	if c.cfg.Plaintext {
		return &http.Client{Transport: t}
	}
	t.TLSClientConfig = c.ClientTLS()
	token := func() string { return c.Secrets.Identity().Token }
	transport := &nodetest.TokenTransport{Transport: t, Token: token}
	if c.cfg.MutualTLS {
		return &http.Client{Transport: restless{transport}}
	}
	return &http.Client{Transport: transport}
}

// NewClientAs returns a client with another identity. It expects a name in the certificate of the
// node; empty means the host of the URL.
func (s *Secrets) NewClientAs(i Identity, server string) *http.Client {
	trust := s.clientTLS(server, func() Identity { return i })
	return &http.Client{Transport: &nodetest.TokenTransport{
		Transport: &http.Transport{TLSClientConfig: trust},
		Token:     func() string { return i.Token },
	}}
}

func (s *Secrets) clientTLS(server string, identity func() Identity) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: s.trusted, ServerName: server,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			certificate := identity().Certificate
			return &certificate, nil
		},
	}
}

// restless ends some connections.
type restless struct{ *nodetest.TokenTransport }

// RoundTrip implements [http.RoundTripper].
func (t restless) RoundTrip(r *http.Request) (*http.Response, error) {
	const requestsPerConnection = 20
	r = r.Clone(r.Context())
	r.Close = rand.IntN(requestsPerConnection) == 0
	return t.TokenTransport.RoundTrip(r)
}
