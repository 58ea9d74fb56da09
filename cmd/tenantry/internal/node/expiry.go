package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/rpc/auth"
)

// expiryMetrics shows the time left for the certificates and tokens in force.
type expiryMetrics struct {
	settings             func() *settings
	namesTokens          bool // a name may be that of a customer
	certificates, tokens *prometheus.Desc
}

// withExpiries returns all metrics of the node, for operators or for other callers.
func (n *Node) withExpiries(isForOperators bool) prometheus.Gatherer {
	expiries := prometheus.NewRegistry()
	expiries.MustRegister(newExpiryMetrics(n.settings.Load, isForOperators))
	return prometheus.Gatherers{n.registry, expiries}
}

func newExpiryMetrics(settings func() *settings, namesTokens bool) *expiryMetrics {
	return &expiryMetrics{
		settings: settings, namesTokens: namesTokens,
		certificates: prometheus.NewDesc("tenantry_certificate_expiry_seconds",
			"Time until a certificate in use expires, by the key that names its file.",
			[]string{"key"}, nil),
		tokens: prometheus.NewDesc("tenantry_token_expiry_seconds",
			"Time until a token of auth.tokens_file expires. Negative after that. Without the scope "+
				"admin for all tenants, only the first one shows, with an empty name.",
			[]string{"name"}, nil),
	}
}

// Describe implements [prometheus.Collector].
func (m *expiryMetrics) Describe(all chan<- *prometheus.Desc) {
	all <- m.certificates
	all <- m.tokens
}

// Collect implements [prometheus.Collector].
func (m *expiryMetrics) Collect(all chan<- prometheus.Metric) {
	send := func(d *prometheus.Desc, label string, end time.Time) {
		all <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, time.Until(end).Seconds(), label)
	}
	s := m.settings()
	for _, e := range slices.Concat(s.encryption.Expiries, s.cfg.Origin.DatabaseExpiries()) {
		send(m.certificates, e.Key, e.End)
	}
	if m.namesTokens {
		for name, end := range s.tokenEnds {
			send(m.tokens, name, end)
		}
	} else if ends := slices.Collect(maps.Values(s.tokenEnds)); len(ends) > 0 {
		send(m.tokens, "", slices.MinFunc(ends, time.Time.Compare))
	}
}

// expiryInterval is the time between two looks for expired certificates and tokens.
const expiryInterval = 5 * time.Second

// logExpiries logs each loaded certificate and token when it expires, until ctx ends. [LogNotices]
// covers those that had expired before.
func (n *Node) logExpiries(ctx context.Context) error {
	last := n.started
	poll(ctx, expiryInterval, func() bool {
		now := time.Now()
		hasJustPassed := func(end time.Time) bool { return end.After(last) && !end.After(now) }
		s := n.settings.Load()
		for _, e := range s.encryption.Expiries {
			if hasJustPassed(e.End) {
				n.log.Error("a certificate has expired, new connections fail", "setting", e.Key)
			}
		}
		for name, end := range s.tokenEnds {
			if hasJustPassed(end) {
				n.log.Warn("a token has expired", "client", name)
			}
		}
		last = now
		return false
	})
	return nil
}

// handshakeFailed counts a client with an invalid certificate like one with an invalid token. Other
// failures say little: scanners and the checks of load balancers cause them all day.
func (n *Node) handshakeFailed(err error) {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case ok && invalid.Reason == x509.Expired:
		n.auth.CountRefusal(auth.ErrExpired)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		n.auth.CountRefusal(auth.ErrUnknown)
	}
}
