package traces

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

// environment reads the variables of OpenTelemetry that have no key in the configuration. As the
// specification asks, a mistake causes a warning and has no other effect.
type environment struct{ log *slog.Logger }

// warn reports a mistake. The error must not repeat a value that may be a secret.
func (e environment) warn(name string, err error) {
	e.log.Warn("ignoring a mistake in a variable", "variable", name, "error", err)
}

// exporterVariable returns a variable of the exporter. The one for traces alone comes first.
func exporterVariable(suffix string) (name, value string) {
	for _, prefix := range []string{"OTEL_EXPORTER_OTLP_TRACES_", "OTEL_EXPORTER_OTLP_"} {
		name = prefix + suffix
		if value = strings.TrimSpace(os.Getenv(name)); value != "" {
			break
		}
	}
	return name, value
}

func (e environment) number(name, unit string, standard, least, most int) int {
	text := strings.TrimSpace(os.Getenv(name))
	if text == "" {
		return standard
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < least || n > most {
		e.warn(name, fmt.Errorf("write a number of %s from %d to %d", unit, least, most))
		return standard
	}
	return n
}

// duration reads a variable in milliseconds, which is also the unit of standard and least.
func (e environment) duration(name string, standard, least int) time.Duration {
	n := e.number(name, "milliseconds", standard, least, math.MaxInt32)
	return time.Duration(n) * time.Millisecond
}

// timeout returns the limit for all attempts to send a batch, or 0 for no limit.
func (e environment) timeout() time.Duration {
	name, _ := exporterVariable("TIMEOUT")
	exporter := e.duration(name, 10_000, 0)
	processor := e.duration("OTEL_BSP_EXPORT_TIMEOUT", 30_000, 0)
	if exporter == 0 || processor == 0 {
		return max(exporter, processor)
	}
	return min(exporter, processor)
}

func (e environment) checkHeaders() {
	name, text := exporterVariable("HEADERS")
	for i, pair := range strings.Split(text, ",") {
		key, value, ok := strings.Cut(pair, "=")
		_, err := url.PathUnescape(value)
		valid := ok && err == nil && httpguts.ValidHeaderFieldName(strings.TrimSpace(key))
		if !valid && strings.TrimSpace(pair) != "" {
			e.warn(name, fmt.Errorf("header %d is not a pair such as api-key=a%%20b", i+1))
		}
	}
}

func (e environment) checkCompression() {
	name, value := exporterVariable("COMPRESSION")
	if v := strings.ToLower(value); v != "" && v != "gzip" && v != "none" {
		e.warn(name, errors.New("write gzip or none"))
	}
}

// tls returns the settings for a collector with https. By default they trust the system's
// authorities.
func (e environment) tls() *tls.Config {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if name, file := exporterVariable("CERTIFICATE"); file != "" {
		authorities := x509.NewCertPool()
		switch pem, err := os.ReadFile(file); {
		case err != nil:
			e.warn(name, err)
		case !authorities.AppendCertsFromPEM(pem):
			e.warn(name, errors.New(file+" has no certificate"))
		default:
			c.RootCAs = authorities
		}
	}
	certName, cert := exporterVariable("CLIENT_CERTIFICATE")
	keyName, key := exporterVariable("CLIENT_KEY")
	if cert == "" && key == "" {
		return c
	}
	if _, err := tls.LoadX509KeyPair(cert, key); err != nil {
		// The error has the value of the variable, which may be the key instead of its file.
		e.warn(certName, errors.New("name a readable PEM file, and the file of its key in "+keyName))
		return c
	}
	// Each connection reads the files, so that a renewed certificate needs no restart.
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(cert, key)
		return &pair, err
	}
	return c
}
