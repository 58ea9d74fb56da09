package config

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// NodeName is the name that nodes ask each other for. The certificates of cluster.tls have it.
const NodeName = "tenantry-node"

// Encryption is the loaded content of all files that the tls sections name.
type Encryption struct {
	// ClientAuth says whether clients of the rpc port show a certificate.
	ClientAuth tls.ClientAuthType
	// Sections has the files of each section by its name, such as cluster.tls.
	Sections map[string]Credentials
	// Expiries has an element for each file with certificates.
	Expiries []Expiry
}

// Credentials are the loaded files of a tls section.
type Credentials struct {
	// Certificate includes its key. Nil: none is configured.
	Certificate *tls.Certificate
	// Authorities must have signed the certificates of the other side. Nil: the system's.
	Authorities *x509.CertPool
}

// Encryption loads the files of all tls sections. It checks them as Parse does, because they may
// have changed since.
func (c *Config) Encryption() (*Encryption, error) {
	e := &Encryption{ClientAuth: c.clientAuth(), Sections: make(map[string]Credentials)}
	for _, s := range c.tlsSections() {
		loaded, err := s.load()
		if err != nil {
			return nil, err
		}
		e.Sections[s.name] = loaded
		e.Expiries = append(e.Expiries, s.expiries(s.name+".cert", s.caKey())...)
	}
	return e, nil
}

// clientAuth returns tls.client_auth or its default. Without auth.mode, certificates are all that
// keeps strangers out.
func (c *Config) clientAuth() tls.ClientAuthType {
	standard := "request"
	switch {
	case c.TLS.ClientCA == "":
		standard = "none"
	case c.Auth.Mode == "none":
		standard = "require"
	}
	switch cmp.Or(c.TLS.ClientAuth, standard) {
	case "request":
		return tls.VerifyClientCertIfGiven
	case "require":
		return tls.RequireAndVerifyClientCert
	}
	return tls.NoClientCert
}

// tlsSection has the files of a tls section.
type tlsSection struct {
	name          string
	cert, key, ca File
}

func (c *Config) tlsSections() []tlsSection {
	return []tlsSection{
		{"tls", c.TLS.Cert, c.TLS.Key, c.TLS.ClientCA},
		{"cluster.tls", c.Cluster.TLS.Cert, c.Cluster.TLS.Key, c.Cluster.TLS.CA},
		{"redis.tls", c.Redis.TLS.Cert, c.Redis.TLS.Key, c.Redis.TLS.CA},
		{"origin.tls", c.Origin.TLS.Cert, c.Origin.TLS.Key, c.Origin.TLS.CA},
	}
}

// caKey returns the key that names the file of authorities.
func (s *tlsSection) caKey() string {
	if s.name == "tls" {
		return "tls.client_ca"
	}
	return s.name + ".ca"
}

func (s *tlsSection) load() (c Credentials, err error) {
	if s.ca != "" {
		if c.Authorities, err = loadAuthorities(s.ca); err != nil {
			return c, fmt.Errorf("%s: %w", s.caKey(), err)
		}
	}
	if s.cert != "" {
		if c.Certificate, err = loadCertificate(s.cert, s.key); err == nil {
			err = s.checkNode(c)
		}
		if err != nil {
			return c, fmt.Errorf("%s.cert: %w", s.name, err)
		}
	}
	return c, nil
}

// Load returns the settings of a command's connections to a server. A node uses
// [Config.Encryption], because its files may change.
func (t *ClientTLS) Load() (*tls.Config, error) {
	settings := &tls.Config{ServerName: t.ServerName, MinVersion: tls.VersionTLS12}
	var err error
	if t.CA != "" {
		if settings.RootCAs, err = loadAuthorities(t.CA); err != nil {
			return nil, err
		}
	}
	if t.Cert != "" {
		pair, err := loadCertificate(t.Cert, t.Key)
		if err != nil {
			return nil, err
		}
		settings.Certificates = []tls.Certificate{*pair}
	}
	return settings, nil
}

func loadAuthorities(file File) (*x509.CertPool, error) {
	pem, err := os.ReadFile(string(file))
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no certificate in PEM", file)
	}
	return pool, nil
}

// loadCertificate loads a certificate that is valid now, and its key.
func loadCertificate(cert, key File) (*tls.Certificate, error) {
	pair, err := tls.LoadX509KeyPair(string(cert), string(key))
	if err != nil {
		return nil, fmt.Errorf("%s does not work with the key %s: %w", cert, key, err)
	}
	now := time.Now()
	if end := pair.Leaf.NotAfter; now.After(end) {
		return nil, fmt.Errorf("%s (key %s) expired on %s; renew it", cert, key,
			end.Format(time.RFC3339))
	}
	if begin := pair.Leaf.NotBefore; now.Before(begin) {
		return nil, fmt.Errorf("%s (key %s) is not valid before %s; check the clock, or issue it again",
			cert, key, begin.Format(time.RFC3339))
	}
	return &pair, nil
}

// checkNode checks that other nodes accept the certificate of cluster.tls, as a server and as a
// client.
func (s *tlsSection) checkNode(c Credentials) error {
	if s.name != "cluster.tls" {
		return nil
	}
	chain, err := loadAuthorities(s.cert)
	if err != nil {
		return err
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := c.Certificate.Leaf.Verify(x509.VerifyOptions{
			DNSName: NodeName, Roots: c.Authorities, Intermediates: chain,
			KeyUsages: []x509.ExtKeyUsage{usage},
		}); err != nil {
			return fmt.Errorf("other nodes would refuse %s: %w; issue one with the authority in %s, "+
				"subjectAltName=DNS:%s, and extendedKeyUsage=serverAuth,clientAuth", s.cert, err, s.ca,
				NodeName)
		}
	}
	return nil
}

// EncryptionNotes returns what deserves attention in the tls sections of a valid configuration.
func EncryptionNotes(c *Config) (notes []string) {
	e, err := c.Encryption()
	if err != nil {
		return nil // the node reports it
	}
	notes = certificateNotes(slices.Concat(e.Expiries, c.Origin.DatabaseExpiries()))
	for _, s := range c.tlsSections() {
		if s.key != "" && s.key.isPublic() {
			notes = append(notes, fmt.Sprintf("%s.key: every user of this machine can read %s; "+
				"run chmod o-r", s.name, s.key))
		}
	}
	if c.Auth.Mode != "none" && c.TLS.Cert == "" && !c.Listen.RPC.Loopback() {
		notes = append(notes, "clients send their tokens to listen.rpc in plaintext; set tls.cert, "+
			"unless a proxy in front of the node encrypts")
	}
	if c.TLS.Cert != "" && c.Cluster.TLS.Cert == "" && len(c.Cluster.Join) > 0 {
		notes = append(notes, "tls.cert encrypts only the traffic of clients; "+
			"set cluster.tls to encrypt the traffic between nodes")
	}
	return notes
}

// encryption checks all tls sections.
func (k checker) encryption(c *Config) {
	for _, s := range c.tlsSections() {
		k.files(&s)
	}
	k.needs("tls.client_ca", c.TLS.ClientCA, "tls.cert", c.TLS.Cert)
	k.needs("cluster.tls.ca", c.Cluster.TLS.CA, "cluster.tls.cert", c.Cluster.TLS.Cert)
	k.needs("cluster.tls.cert", c.Cluster.TLS.Cert, "cluster.tls.ca", c.Cluster.TLS.CA)
	switch auth := c.TLS.ClientAuth; {
	case !slices.Contains([]string{"", "none", "request", "require"}, auth):
		k.add("tls.client_auth", "%.70q is not one of none, request, require", auth)
	case auth != "" && c.TLS.ClientCA == "":
		k.add("tls.client_auth", "has no effect without tls.client_ca; set that, or remove the key")
	}
	for key, name := range map[string]string{
		"redis.tls.server_name":  c.Redis.TLS.ServerName,
		"origin.tls.server_name": c.Origin.TLS.ServerName,
	} {
		if !isHost(name) {
			k.add(key, "%.70q is not the name of a host", name)
		}
	}
	if t := c.Redis.TLS; !t.Enabled && t != (RedisTLS{}) {
		k.add("redis.tls.enabled",
			"is not true, but other keys of redis.tls are set; enable TLS, or remove them")
	}
	if !strings.HasPrefix(strings.ToLower(string(c.Origin.URL)), "http:") {
		return
	}
	for key := range strictyaml.Keys(&c.Origin.TLS) {
		if !key.Value.IsZero() {
			k.add("origin.tls."+key.Path,
				"has no effect, because origin.url begins with http; use https, or remove the key")
		}
	}
}

// needs reports that the key other is missing.
func (k checker) needs(key string, file File, other string, otherFile File) {
	if file != "" && otherFile == "" {
		k.add(other, "is missing; %s needs it", key)
	}
}

// files loads the files of a section, as a node does.
func (k checker) files(s *tlsSection) {
	certKey, keyKey := s.name+".cert", s.name+".key"
	k.needs(certKey, s.cert, keyKey, s.key)
	k.needs(keyKey, s.key, certKey, s.cert)
	var loaded Credentials
	var err error
	if k.readable(s.caKey(), s.ca) {
		loaded.Authorities, err = loadAuthorities(s.ca)
		k.valid(s.caKey(), err)
	}
	cert, key := k.readable(certKey, s.cert), k.readable(keyKey, s.key)
	if !cert || !key {
		return
	}
	loaded.Certificate, err = loadCertificate(s.cert, s.key)
	k.valid(certKey, err)
	if err == nil && loaded.Authorities != nil {
		k.valid(certKey, s.checkNode(loaded))
	}
}
