package config

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// renewalNotice is how long before its end a certificate or a token deserves attention. The alerts
// in deploy/monitoring use the same time.
const renewalNotice = 14 * 24 * time.Hour

// expiryNote returns a text such as "expires on 2027-06-30T00:00:00Z", if that end is near or past.
func expiryNote(end time.Time) (note string, isDue bool) {
	left := time.Until(end)
	if left <= 0 {
		return "expired on " + end.Format(time.RFC3339), true
	}
	return "expires on " + end.Format(time.RFC3339), left < renewalNotice
}

// Expiry says when a file of certificates stops working.
type Expiry struct {
	Key  string // names the file, such as tls.cert
	File File
	End  time.Time
}

func certificateNotes(all []Expiry) (notes []string) {
	for _, e := range all {
		if note, isDue := expiryNote(e.End); isDue {
			notes = append(notes, fmt.Sprintf("%s: %s %s; renew it", e.Key, e.File, note))
		}
	}
	return notes
}

// expiries reads the certificate and the authorities of a section. A chain ends with its first
// certificate that expires. Authorities end with the last one, because bundles keep old ones.
func (s *tlsSection) expiries(certKey, caKey string) (all []Expiry) {
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	chain := readCertificates(s.cert)
	if len(chain) > 0 {
		all = append(all, Expiry{certKey, s.cert, slices.MinFunc(chain, byEnd).NotAfter})
	}
	authorities := readCertificates(s.ca)
	if s.name == "cluster.tls" { // here we know which authority is in use
		authorities = slices.DeleteFunc(authorities, func(authority *x509.Certificate) bool {
			isSigned := func(c *x509.Certificate) bool { return c.CheckSignatureFrom(authority) == nil }
			return !slices.ContainsFunc(chain, isSigned)
		})
	}
	if len(authorities) > 0 {
		all = append(all, Expiry{caKey, s.ca, slices.MaxFunc(authorities, byEnd).NotAfter})
	}
	return all
}

// DatabaseExpiries reads the certificates that the URL of the database names. Each new connection
// reads them too, so they change without a reload.
func (o *Origin) DatabaseExpiries() []Expiry {
	address, _, err := o.Database().Source()
	if err != nil {
		return nil // each connection reports it
	}
	_, query, _ := strings.Cut(address, "?")
	params, _ := url.ParseQuery(query)
	if params.Get("sslmode") == "disable" {
		return nil
	}
	s := tlsSection{cert: File(params.Get("sslcert")), ca: File(params.Get("sslrootcert"))}
	return s.expiries("origin.postgres.url.sslcert", "origin.postgres.url.sslrootcert")
}

// readCertificates returns the certificates in a PEM file. The user of the file reports its faults.
func readCertificates(file File) (all []*x509.Certificate) {
	if !isRegular(file) {
		return nil
	}
	text, _ := Read(file)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		}
	}
	return all
}
