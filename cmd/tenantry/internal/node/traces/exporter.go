package traces

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// The pauses between the attempts to send a batch, unless the collector asks for longer ones. The
// exporters begin with 5 s by default, which leaves one retry within the timeout of a batch.
const (
	firstPause = 500 * time.Millisecond
	maxPause   = 3 * time.Second
)

// newExporter returns an exporter that has not connected yet. It reads the variables for headers
// and compression itself. The context of each batch limits its retries.
func newExporter(t *config.Telemetry, env environment) (*otlptrace.Exporter, error) {
	u, err := url.Parse(string(t.OTLPEndpoint))
	if err != nil {
		return nil, err
	}
	env.checkHeaders()
	env.checkCompression()
	encryption := env.tls()
	retry := otlptracehttp.RetryConfig{
		Enabled: true, InitialInterval: firstPause, MaxInterval: maxPause,
	}
	if t.Protocol() == config.OTLPOverGRPC {
		security, port := insecure.NewCredentials(), "80"
		if u.Scheme == "https" {
			security, port = credentials.NewTLS(encryption), "443"
		}
		host := strings.ReplaceAll(u.Hostname(), "%", "%25") // gRPC reads its target as a URL
		return otlptracegrpc.New(context.Background(),
			otlptracegrpc.WithEndpoint(net.JoinHostPort(host, cmp.Or(u.Port(), port))),
			otlptracegrpc.WithTLSCredentials(security), otlptracegrpc.WithTimeout(0),
			otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig(retry)))
	}
	if strings.Trim(u.Path, "/") == "" {
		u = u.JoinPath("v1/traces")
	}
	return otlptracehttp.New(context.Background(),
		otlptracehttp.WithEndpointURL(u.String()), otlptracehttp.WithRetry(retry),
		otlptracehttp.WithEncoding(otlptracehttp.EncodingProtobuf),
		// Without this, the exporter refuses an http:// URL if a variable names a certificate.
		otlptracehttp.WithTLSClientConfig(nil),
		otlptracehttp.WithHTTPClient(&http.Client{
			Transport: &http.Transport{
				Proxy: http.ProxyFromEnvironment, TLSClientConfig: encryption, ForceAttemptHTTP2: true,
				IdleConnTimeout: time.Minute,
			},
			// The headers may contain a secret of this collector.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}))
}

// partialSuccess matches the error about a batch that the collector has taken in part, or with a
// warning. The exporters do not export its type.
var partialSuccess = regexp.MustCompile(`(?s)OTLP partial success: .* \((\d+) spans rejected\)$`)

// lostSpans returns how many spans of a batch the collector has not taken.
func lostSpans(batch int, err error) int {
	if err == nil {
		return 0
	}
	if m := partialSuccess.FindStringSubmatch(err.Error()); m != nil {
		rejected, _ := strconv.Atoi(m[1])
		return min(rejected, batch)
	}
	return batch
}
