package rpc

import (
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"
	connectcors "connectrpc.com/cors"
	"github.com/rs/cors"

	"github.com/tenantry/tenantry/rpc/internal/rest"
)

// preflightAge is how long a browser may cache a preflight response. Browsers accept two hours
// at most.
const preflightAge = 2 * time.Hour

// withCORS lets web pages of other origins call the handler with Connect, gRPC-Web, and REST.
// Browsers send no cookies: a page must send its credentials in a header.
func withCORS(h http.Handler, origins []string) http.Handler {
	if len(origins) == 0 {
		return h
	}
	return cors.New(cors.Options{
		AllowedOrigins: origins,
		AllowedMethods: append(connectcors.AllowedMethods(), http.MethodHead),
		AllowedHeaders: append(connectcors.AllowedHeaders(), "Authorization", rest.TenantHeader,
			"If-None-Match", "Last-Event-ID", "Traceparent", "Tracestate"),
		ExposedHeaders: append(connectcors.ExposedHeaders(), "Tenantry-Freshness", "Tenantry-Node", "Age",
			"ETag", "Retry-After"),
		MaxAge: int(preflightAge / time.Second),
	}).Handler(h)
}

const (
	// compressMinBytes is the smallest response that is compressed. A smaller one fits into a
	// few packets, and compressing it would take longer than the rest of the call.
	compressMinBytes = 4 << 10
	// maxRequestBytes bounds a request message before and after decompression. The largest
	// valid request is smaller: a BatchGet of 1,000 items with the longest keys and tokens.
	maxRequestBytes = 2 << 20
)

// compression replaces Connect's gzip. This one prefers speed to size, and stops to decompress
// a message at the limit.
func compression() connect.HandlerOption {
	return connect.WithHandlerOptions(
		connect.WithCompression("gzip",
			func() connect.Decompressor { return new(boundedGunzip) },
			func() connect.Compressor {
				w, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // a valid level
				return w
			}),
		connect.WithCompressMinBytes(compressMinBytes),
		connect.WithReadMaxBytes(maxRequestBytes),
	)
}

var errDecompressedTooLarge = connect.NewError(connect.CodeResourceExhausted,
	errors.New("limit exceeded: 2 MiB of request after decompression"))

// boundedGunzip decompresses a message up to slightly more than maxRequestBytes.
type boundedGunzip struct {
	gzip.Reader
	left int
}

// Reset starts a new message.
func (g *boundedGunzip) Reset(src io.Reader) error {
	g.left = maxRequestBytes + 1024
	return g.Reader.Reset(src)
}

// Read fails once the message is too large.
func (g *boundedGunzip) Read(p []byte) (int, error) {
	n, err := g.Reader.Read(p)
	if g.left -= n; g.left < 0 {
		return 0, errDecompressedTooLarge
	}
	return n, err
}
