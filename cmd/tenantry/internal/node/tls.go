package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cluster"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/server"
)

// encryption holds the certificates, keys, and authorities of a node. Reload replaces all at once.
// Each handshake uses the current ones, and open connections stay.
type encryption struct {
	current atomic.Pointer[config.Encryption]
}

func newEncryption(cfg *config.Config) (*encryption, error) {
	e := new(encryption)
	loaded, err := cfg.Encryption()
	e.current.Store(loaded)
	return e, err
}

// serveRPC returns the settings of the rpc port. Other nodes ask for [config.NodeName]. Only they
// see the certificate of cluster.tls, and need one of their own.
func (e *encryption) serveRPC() *tls.Config {
	return serve(func(hello *tls.ClientHelloInfo) *tls.Config {
		current := e.current.Load()
		if cluster := current.Sections["cluster.tls"]; cluster.Certificate != nil &&
			hello.ServerName == config.NodeName {
			c := serverTLS(cluster, tls.RequireAndVerifyClientCert)
			c.VerifyConnection = func(s tls.ConnectionState) error {
				return s.PeerCertificates[0].VerifyHostname(config.NodeName)
			}
			return c
		}
		return serverTLS(current.Sections["tls"], current.ClientAuth)
	})
}

// serveRESP returns the settings of the resp port.
func (e *encryption) serveRESP() *tls.Config {
	return serve(func(*tls.ClientHelloInfo) *tls.Config {
		current := e.current.Load()
		c := serverTLS(current.Sections["tls"], current.ClientAuth)
		c.NextProtos = nil // it does not speak HTTP
		return c
	})
}

// serveAdmin returns the settings of the admin port. It requires no certificate, because probes
// cannot send one.
func (e *encryption) serveAdmin() *tls.Config {
	return serve(func(*tls.ClientHelloInfo) *tls.Config {
		current := e.current.Load()
		return serverTLS(current.Sections["tls"], min(current.ClientAuth, tls.VerifyClientCertIfGiven))
	})
}

func serve(choose func(*tls.ClientHelloInfo) *tls.Config) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			return choose(hello), nil
		},
	}
}

// serverTLS returns the settings of a connection from a client. All connections of a port share the
// keys of session tickets, and a session can resume with other settings than it began with. So
// there are no tickets where certificates count.
func serverTLS(c config.Credentials, auth tls.ClientAuthType) *tls.Config {
	s := &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"},
		ClientAuth: auth, ClientCAs: c.Authorities, SessionTicketsDisabled: auth != tls.NoClientCert,
	}
	if c.Certificate != nil {
		s.Certificates = []tls.Certificate{*c.Certificate}
	}
	return s
}

// call returns the settings of connections to a server with this name. They use the files of a tls
// section.
func (e *encryption) call(section, name string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, ServerName: name,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return cmp.Or(e.current.Load().Sections[section].Certificate, new(tls.Certificate)), nil
		},
		// VerifyConnection does the same checks with the current authorities.
		InsecureSkipVerify: true, //nolint:gosec // see above
		VerifyConnection: func(s tls.ConnectionState) error {
			chain := x509.NewCertPool()
			for _, c := range s.PeerCertificates[1:] {
				chain.AddCert(c)
			}
			// s.ServerName is empty for an IP address, and then Verify would accept any name. Only
			// the bus, which has several servers, always sets it.
			_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{
				DNSName: cmp.Or(name, s.ServerName), Intermediates: chain,
				Roots: e.current.Load().Sections[section].Authorities,
			})
			if err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
			}
			return nil
		},
	}
}

// origin returns the settings of https connections to the origin.
func (e *encryption) origin(o *config.Origin) *tls.Config {
	u, err := url.Parse(string(o.URL))
	if err != nil || u.Scheme != "https" {
		return nil
	}
	return e.call("origin.tls", cmp.Or(o.TLS.ServerName, u.Hostname()))
}

// requireTLS refuses requests in plaintext, except those with a certain header. It may be empty.
func requireTLS(next http.Handler, except string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil || r.Header.Get(except) != "" {
			next.ServeHTTP(w, r)
			return
		}
		refuse(w, http.StatusBadRequest, `{"error":"this port needs https","code":"invalid_argument",`+
			`"message":"this port needs https"}`)
	})
}

// rollout is the rolling restart that turns cluster.tls on. While it lasts, nodes also call each
// other in plaintext. It is over for good when every member has had cluster.tls for rolloutTime.
// Otherwise anybody with a key of the gossip could announce a member that gets calls in plaintext.
type rollout struct {
	since time.Time // every member has cluster.tls; zero: not every one
	over  atomic.Bool
}

// rolloutTime is longer than a member without cluster.tls may be away during its restart.
const rolloutTime = time.Minute

// ends reports whether the rollout is over since this call. Afterward it no longer looks at the
// members.
func (r *rollout) ends(hasPlaintextMember func() bool, now time.Time) bool {
	switch {
	case r.over.Load():
		return false
	case hasPlaintextMember():
		r.since = time.Time{}
		return false
	case r.since.IsZero():
		r.since = now
	}
	r.over.Store(now.Sub(r.since) >= rolloutTime)
	return r.over.Load()
}

func (m *member) hasPlaintextMember() bool {
	return slices.ContainsFunc(m.cluster.Members(), func(other cluster.Member) bool {
		return !other.Status.Gone() && !other.TLS
	})
}

// acceptPeer reports whether a call of another node may use the connection of ctx. With
// cluster.tls, the other node must have shown its certificate. It may call in plaintext only during
// the rollout, and only as long as a member has no cluster.tls.
func (m *member) acceptPeer(ctx context.Context) bool {
	if !m.tls {
		return true
	}
	if s := server.ConnectionState(ctx); s != nil {
		return s.ServerName == config.NodeName
	}
	return !m.rollout.over.Load() && m.hasPlaintextMember()
}
