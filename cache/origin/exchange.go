package origin

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// exchange is a request and the response to its last attempt. It implements [guard.Exchange].
type exchange struct {
	reader *Reader
	kind   *kind
	route  guard.Route
	key    string // of the item; empty for a list
	to     target
	// At most one of etag and modified is set. The origin may then answer 304.
	etag, modified string
	accept         string               // application/json if empty
	maxBytes       int64                // of the body
	maxDepth       int                  // of the body's nesting
	isLaterPage    bool                 // of a list, so it must exist
	isAmended      bool                 // its query has filters that the origin's link lacked
	parse          func(response) error // nil for a passthrough

	// The attempts set these.
	progress   guard.Progress
	connection *connection       // nil: none
	response   *observedResponse // nil: none
	header     http.Header       // of the last final response, also of a 304 or 404
}

// guarded describes the exchange to the guard.
func (x *exchange) guarded() guard.Read {
	return guard.Read{Route: x.route, Kind: x.kind.Name, Key: x.key, Exchange: x}
}

// Progress implements [guard.Exchange].
func (x *exchange) Progress() guard.Progress { return x.progress }

// Details implements [guard.Exchange]. It leaves out the query, which may contain a secret.
func (x *exchange) Details() guard.Details {
	d := guard.Details{Request: "GET " + x.to.url.EscapedPath()}
	if o := x.response; o != nil {
		body := x.excerpt()
		d.Response = fmt.Sprintf("%d %s %q", o.status, o.contentType, body)
		d.Attributes = []any{"status", o.status, "content_type", o.contentType, "body", body}
	}
	return d
}

// excerpt returns the beginning of the response's body without the secrets of the request, since
// some services repeat its headers.
func (x *exchange) excerpt() string {
	text := x.response.excerpt()
	for _, header := range []func() http.Header{x.reader.cfg.Header, x.kind.Header} {
		if header == nil {
			continue
		}
		for _, values := range header() {
			text = mask(text, strings.TrimPrefix(values[0], "Bearer "))
		}
	}
	return text
}

const (
	masked = "******"
	// minSecret is the length from which the beginning of a secret at the end of a text is masked.
	minSecret = 4
)

// mask replaces a secret in a text, also if the text ends within it.
func mask(text, secret string) string {
	if secret == "" {
		return text
	}
	text = strings.ReplaceAll(text, secret, masked)
	for n := len(secret) - 1; n >= minSecret; n-- {
		if before, ok := strings.CutSuffix(text, secret[:n]); ok {
			return before + masked
		}
	}
	return text
}

const (
	// maxExcerpt limits the beginning of a response that is kept for the log, in bytes.
	maxExcerpt = 200
	// peekTimeout limits the wait for the body of an error.
	peekTimeout = 100 * time.Millisecond
)

// observedResponse is a response whose body keeps its beginning for the log.
type observedResponse struct {
	io.ReadCloser
	status      int
	contentType string

	mu   sync.Mutex // the body of a passthrough may end during a Read
	head []byte
}

func observe(resp *http.Response) *observedResponse {
	o := &observedResponse{
		ReadCloser: resp.Body, status: resp.StatusCode,
		contentType: fmt.Sprintf("%.100s", resp.Header.Get("Content-Type")),
	}
	resp.Body = o
	return o
}

// Read implements [io.Reader].
func (o *observedResponse) Read(p []byte) (int, error) {
	n, err := o.ReadCloser.Read(p)
	o.mu.Lock()
	defer o.mu.Unlock()
	if missing := maxExcerpt - len(o.head); missing > 0 {
		o.head = append(o.head, p[:min(n, missing)]...)
	}
	return n, err
}

// excerpt returns the beginning of the body as valid UTF-8.
func (o *observedResponse) excerpt() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.ToValidUTF8(string(o.head), "\uFFFD")
}

// peek reads the beginning of an error's body for the log, if it arrives soon.
func peek(resp *http.Response) {
	timeout := time.AfterFunc(peekTimeout, func() { _ = resp.Body.Close() })
	defer timeout.Stop()
	_, _ = io.ReadFull(resp.Body, make([]byte, maxExcerpt))
}
