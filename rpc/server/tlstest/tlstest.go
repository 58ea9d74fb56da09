// Package tlstest is internal to Tenantry. It issues certificates for tests and trials, as
// net/http/httptest starts servers.
//
//	authority := tlstest.NewAuthority(t.TempDir())
//	node := authority.Issue("tenantry-node")
//
// All files are PEM: authority.File, node.Cert, and node.Key. The functions panic if they fail.
package tlstest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// Authority signs certificates. It is safe for concurrent use.
type Authority struct {
	// File has the certificate of the authority.
	File string

	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// Pair names the files of a certificate and its key.
type Pair struct{ Cert, Key string }

// NewAuthority creates an authority that is valid for a year. All of its files are in dir, which
// several authorities may share.
func NewAuthority(dir string) *Authority {
	a := &Authority{dir: dir, key: newKey()}
	template := &x509.Certificate{
		SerialNumber: newSerial(), Subject: pkix.Name{CommonName: "test authority"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der := must(x509.CreateCertificate(rand.Reader, template, template, a.key.Public(), a.key))
	a.cert = must(x509.ParseCertificate(der))
	a.File = a.write(template.SerialNumber, "authority", "CERTIFICATE", der)
	return a
}

// Issue signs a certificate for hosts and IP addresses. It is valid for a day, as a server and as
// a client.
func (a *Authority) Issue(names ...string) Pair {
	template := new(x509.Certificate)
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	return a.Sign(template)
}

// Sign signs a certificate with the fields of a template, such as an end in the past. Issue lists
// the defaults.
func (a *Authority) Sign(template *x509.Certificate) Pair {
	c := *template
	c.SerialNumber = newSerial()
	if c.NotBefore.IsZero() {
		c.NotBefore = time.Now().Add(-time.Hour)
	}
	if c.NotAfter.IsZero() {
		c.NotAfter = time.Now().Add(24 * time.Hour)
	}
	if c.ExtKeyUsage == nil {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	key := newKey()
	der := must(x509.CreateCertificate(rand.Reader, &c, a.cert, key.Public(), a.key))
	return Pair{
		Cert: a.write(c.SerialNumber, "cert", "CERTIFICATE", der),
		Key:  a.write(c.SerialNumber, "key", "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))),
	}
}

// Pool returns a pool that trusts the authority alone.
func (a *Authority) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	return pool
}

// Load reads the files.
func (p Pair) Load() tls.Certificate { return must(tls.LoadX509KeyPair(p.Cert, p.Key)) }

// write writes a file that only its owner can read, and returns its path.
func (a *Authority) write(serial *big.Int, name, kind string, der []byte) string {
	path := filepath.Join(a.dir, fmt.Sprintf("%s-%x.pem", name, serial))
	text := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	if err := os.WriteFile(path, text, 0o600); err != nil {
		panic(err)
	}
	return path
}

func newKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func newSerial() *big.Int {
	return must(rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 64)))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
