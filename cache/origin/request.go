package origin

import (
	"bytes"
	"cmp"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

const maxRedirects = 3

// attempt sends the request, and reads and parses the response.
func (x *exchange) attempt(ctx context.Context) error {
	err := x.read(ctx)
	x.judgeConnection(ctx, err)
	return err
}

func (x *exchange) read(ctx context.Context) error {
	resp, at, err := x.follow(ctx)
	if err != nil {
		return err
	}
	x.header = resp.Header
	received, err := x.receive(resp, at)
	if err != nil {
		return err
	}
	return x.parse(received)
}

// judgeConnection tells the connection of an attempt whether its answer was usable.
func (x *exchange) judgeConnection(ctx context.Context, err error) {
	f, isFault := errors.AsType[*cache.FaultError](guard.Classify(ctx, err))
	switch {
	case x.connection == nil:
	case !isFault:
		x.connection.succeeded(x.route)
	case f.Reason == reasonCanceled:
	case f.Reason == reasonThrottled:
		// Handshakes would add load. A busy server also recovers once its balancer drops it.
	default:
		x.connection.failed(x.route)
	}
}

// maxAge keeps sums of ages and instants from overflowing.
const maxAge = 365 * 24 * time.Hour

// responseAge returns the longest time that a response may have spent in caches (RFC 9111, 5.1).
// Caches round down to seconds. Many also send 0 with a response that they have just fetched, so 0
// counts as no age, and the rest of that second as a lag of the origin.
func responseAge(h http.Header) time.Duration {
	var seconds uint64
	for _, line := range h.Values("Age") {
		for text := range strings.SplitSeq(line, ",") {
			n, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 32) // 0 if invalid; saturates
			seconds = max(seconds, n)
		}
	}
	if seconds == 0 {
		return 0
	}
	return min(time.Duration(seconds+1)*time.Second, maxAge)
}

// follow sends the request and follows redirects. It returns the response with its body unread, and
// the URL it came from.
func (x *exchange) follow(ctx context.Context) (*http.Response, *url.URL, error) {
	x.progress, x.response = guard.Progress{}, nil
	x.connection = nil
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			x.progress.Connected = true
			x.connection = connectionOf(info.Conn)
			if x.connection != nil {
				x.connection.closeIfUseless()
			}
		},
	})
	at := x.to.url
	for range maxRedirects + 1 {
		req := x.httpRequest(ctx, at)
		resp, err := x.reader.sender.RoundTrip(req)
		if err != nil {
			return nil, nil, err
		}
		if resp.StatusCode < http.StatusInternalServerError {
			x.reader.answered.Store(req)
		}
		// A transport of [Config.Wrap] may answer without a connection.
		x.progress, x.response = guard.Progress{Connected: true, Answered: true}, observe(resp)
		next, err := x.to.redirect(at, resp)
		if err == nil && next == nil {
			return resp, at, nil
		}
		discard(resp)
		if err != nil {
			return nil, nil, err
		}
		at = next
	}
	return nil, nil, fault(reasonRedirect, "more than %d redirects", maxRedirects)
}

// httpRequest requires intermediate caches to revalidate: a read that starts after a commit must
// see that commit. With no-cache instead of max-age=0, Express would never answer 304.
func (x *exchange) httpRequest(ctx context.Context, at *url.URL) *http.Request {
	h := http.Header{
		"Accept":          {cmp.Or(x.accept, "application/json")},
		"Accept-Encoding": {"identity"},
		"Cache-Control":   {"max-age=0"},
		"User-Agent":      {"tenantry"},
		"X-Tenant-Id":     {x.route.Tenant},
	}
	for _, more := range []func() http.Header{x.reader.cfg.Header, x.kind.Header} {
		if more != nil {
			copyHeader(h, more(), x.route.Tenant)
		}
	}
	if x.etag != "" {
		h.Set("If-None-Match", x.etag)
	}
	if x.modified != "" {
		h.Set("If-Modified-Since", x.modified)
	}
	out := &http.Request{Method: http.MethodGet, URL: at, Host: at.Host, Header: h}
	return out.WithContext(context.WithValue(ctx, requestKind{}, x.kind.Name))
}

// copyHeader copies headers, and fills in the tenant. Its characters are safe in any header.
func copyHeader(to, from http.Header, tenant string) {
	for name, values := range from {
		for i, value := range values {
			if strings.Contains(value, tenantPlaceholder) {
				values = slices.Clone(values) // all requests share them
				values[i] = strings.ReplaceAll(value, tenantPlaceholder, tenant)
			}
		}
		to[name] = values
	}
}

// redirect returns the URL that resp redirects to, or nil if it is not a redirect. It must be on
// the same host and still name the same item, and it keeps the filters of the request. It may
// change http to https, but not back.
func (t target) redirect(at *url.URL, resp *http.Response) (*url.URL, error) {
	switch resp.StatusCode {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther,
		http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
	default:
		return nil, nil
	}
	location := resp.Header.Get("Location")
	to, err := at.Parse(location)
	if err != nil || location == "" {
		return nil, fault(reasonRedirect, "status %d without a valid Location", resp.StatusCode)
	}
	if !isSameHost(at, to) {
		return nil, fault(reasonRedirect, "redirect to another host, %.80q", to.Host)
	}
	if !t.isItem(to) {
		return nil, fault(reasonRedirect, "redirect to another item, %.200q", to.RequestURI())
	}
	to.RawQuery, err = withFilters(to.RawQuery, filtersOf(t.url.RawQuery, ""))
	if err != nil {
		return nil, fault(reasonRedirect, "redirect %w", err)
	}
	if at.Scheme == "https" {
		to.Scheme, to.Host = at.Scheme, at.Host
	}
	to.Fragment, to.RawFragment = "", ""
	return to, nil
}

const (
	// maxErrorBytes limits the body of a 404. Its content does not matter, as long as it is JSON.
	maxErrorBytes = 64 << 10
	// maxDrainBytes is the largest body that is read only to reuse its connection. Beyond it, a new
	// connection is cheaper.
	maxDrainBytes = 4 << 10
	// maxETag limits the memory that an entry needs besides its value, in bytes.
	maxETag = 256
	// settleTime is the age that a Last-Modified date needs to identify the state of an item. The date
	// has a resolution of a second, and another change of that second may commit a little later.
	settleTime = 2 * time.Second
)

// Absence says which responses mean that an item does not exist. Zero values select the defaults.
type Absence struct {
	// Status lists the statuses of such responses. With 200, a document that is null or empty means
	// the same. Default 404 and 410.
	Status []int
	// Body is [bodyJSON] or [bodyAny]. Default bodyJSON.
	Body string
}

// Values of [Absence.Body].
const (
	// bodyJSON accepts only responses with JSON. A proxy's error page proves nothing about the item.
	bodyJSON = "json"
	// bodyAny accepts any body, also an empty one.
	bodyAny = "any"
)

// or fills the missing settings of a with those of b.
func (a Absence) or(b Absence) Absence {
	if len(a.Status) == 0 {
		a.Status = b.Status
	}
	a.Body = cmp.Or(a.Body, b.Body)
	return a
}

func (a Absence) includes(status int) bool { return slices.Contains(a.Status, status) }

// check returns ErrAbsent if the response means that the item does not exist. Otherwise, its fault
// says which setting would accept the response.
func (a Absence) check(resp *http.Response) error {
	status := statusError(resp.StatusCode)
	switch resp.StatusCode {
	case http.StatusNoContent, http.StatusBadRequest, http.StatusNotFound, http.StatusGone,
		http.StatusUnprocessableEntity:
		if !a.includes(resp.StatusCode) {
			peek(resp)
			return fault(reasonStatus, "%w%s", status, a.adviceFor(resp.StatusCode))
		}
	}
	switch {
	case !a.includes(resp.StatusCode):
		return statusFault(resp)
	case a.Body == bodyAny || resp.StatusCode == http.StatusNoContent:
		return cache.ErrAbsent
	}
	body, err := readJSON(resp, maxErrorBytes, maxDepth)
	if err != nil && !errors.As(err, new(*cache.FaultError)) {
		return err
	}
	if err != nil || len(body) == 0 || !isAnswer(resp.Header.Get("Content-Type"), body) {
		return fault(reasonStatus, "%w without JSON; "+routeAdvice+
			"; only if the route exists and answers so for a missing item, set origin.absent: "+
			"{body: any}", status)
	}
	return cache.ErrAbsent
}

// adviceFor says how to accept a status.
func (a Absence) adviceFor(status int) string {
	all := append(slices.Clone(a.Status), status)
	slices.Sort(all)
	return fmt.Sprintf("; if this means that the item does not exist, set origin.absent: {status: %s}",
		strings.ReplaceAll(fmt.Sprint(all), " ", ", "))
}

// isAnswer reports whether the JSON body of an error comes from the origin itself. Many programs
// send an object as text/plain. A proxy's page is HTML.
func isAnswer(contentType string, body []byte) bool {
	isHTML := strings.Contains(strings.ToLower(contentType), "html")
	return isJSON(contentType) || startsWith(body, '{') && !isHTML
}

// response is a successful response whose body is empty, or complete and valid JSON.
type response struct {
	body   []byte
	header http.Header
	url    *url.URL // after redirects
}

// receive reads the response and closes its body.
func (x *exchange) receive(resp *http.Response, at *url.URL) (response, error) {
	defer discard(resp)
	switch {
	case resp.StatusCode == http.StatusOK, resp.StatusCode == http.StatusNonAuthoritativeInfo:
		body, err := readJSON(resp, x.maxBytes, x.maxDepth)
		return response{body: body, header: resp.Header, url: at}, err
	case resp.StatusCode == http.StatusNotModified && (x.etag != "" || x.modified != ""):
		return response{}, cache.ErrNotModified
	}
	err := x.kind.Absent.check(resp)
	if x.route.List {
		err = x.listError(resp.StatusCode, err)
	}
	return response{}, err
}

func isJSON(contentType string) bool {
	media, _, err := mime.ParseMediaType(contentType)
	return err == nil &&
		(media == "application/json" || media == "text/json" || strings.HasSuffix(media, "+json"))
}

// readJSON returns the body without surrounding space and without a byte order mark. It is valid
// JSON or empty.
func readJSON(resp *http.Response, maxBytes int64, depth int) ([]byte, error) {
	body, err := readBody(resp, maxBytes)
	if err != nil {
		return nil, err
	}
	body = bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\ufeff")))
	if len(body) == 0 {
		return nil, nil
	}
	if err := checkJSON(body, depth); err != nil {
		return nil, fault(reasonMalformed, "%w", err)
	}
	return body, nil
}

// readBody returns the decoded body. The request asks for no compression, but some servers and
// proxies compress anyway. net/http checks that the body is as long as announced.
func readBody(resp *http.Response, maxBytes int64) ([]byte, error) {
	if resp.ContentLength > maxBytes {
		return nil, fault(reasonOversized, "body of %d bytes, limit %d", resp.ContentLength, maxBytes)
	}
	body, err := readAll(resp.Body, maxBytes)
	encoding := strings.ToLower(strings.Join(resp.Header.Values("Content-Encoding"), ","))
	if err != nil || encoding == "" || encoding == "identity" {
		return body, err
	}
	decoded, err := decoder(encoding, body)
	if err == nil {
		body, err = readAll(decoded, maxBytes)
	}
	if err != nil && !errors.As(err, new(*cache.FaultError)) {
		err = fault(reasonMalformed, "Content-Encoding %.40q: %w", encoding, err)
	}
	return body, err
}

func readAll(r io.Reader, maxBytes int64) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
	if err == nil && int64(len(body)) > maxBytes {
		err = fault(reasonOversized, "body over %d bytes", maxBytes)
	}
	return body, err
}

var errEncoding = errors.New("the origin must send gzip, deflate, or no encoding")

func decoder(encoding string, body []byte) (io.Reader, error) {
	switch encoding {
	case "gzip", "x-gzip":
		return gzip.NewReader(bytes.NewReader(body))
	case "deflate":
		if z, err := zlib.NewReader(bytes.NewReader(body)); err == nil {
			return z, nil
		}
		return flate.NewReader(bytes.NewReader(body)), nil // some servers omit the zlib header
	}
	return nil, errEncoding
}

// discard closes the body. It first reads the rest of a small body, so that the connection can be
// reused. The read's time-out limits that, but not after status 101: the body is then the bare
// connection, and is only closed.
func discard(resp *http.Response) {
	if resp.StatusCode >= 200 && resp.ContentLength >= 0 && resp.ContentLength <= maxDrainBytes {
		_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxDrainBytes))
	}
	_ = resp.Body.Close()
}

// entityTag returns the tag unchanged, or "" if it is invalid (RFC 9110, 8.8.3) or longer than
// maxETag. An empty tag identifies nothing: servers that send it send it with every item.
func entityTag(tag string) string {
	opaque := strings.TrimPrefix(tag, "W/")
	if len(tag) > maxETag || len(opaque) < 3 || opaque[0] != '"' || opaque[len(opaque)-1] != '"' {
		return ""
	}
	invalid := func(r rune) bool { return r <= ' ' || r == '"' || r == 0x7f }
	if strings.ContainsFunc(opaque[1:len(opaque)-1], invalid) {
		return ""
	}
	return tag
}

// lastModified returns the Last-Modified date, or "" if the item may have changed again since
// (RFC 9110, 8.8.2.2). Both dates come from the origin's clock. Servers that do not know the date
// send the beginning of 1970, or an earlier time.
func lastModified(h http.Header) string {
	modified, err := http.ParseTime(h.Get("Last-Modified"))
	now, errNow := http.ParseTime(h.Get("Date"))
	if err != nil || errNow != nil || now.Sub(modified) < settleTime || modified.Unix() <= 0 {
		return ""
	}
	return httpDate(h.Get("Last-Modified"))
}

// httpDate returns the date in the form that every server understands, or "" if it is invalid.
func httpDate(text string) string {
	date, err := http.ParseTime(text)
	if err != nil {
		return ""
	}
	return date.UTC().Format(http.TimeFormat)
}

type requestKind struct{}

// RequestKind returns the name of the kind that a request of a [Reader] concerns. It is for
// [Config.Wrap].
func RequestKind(r *http.Request) string {
	name, _ := r.Context().Value(requestKind{}).(string)
	return name
}
