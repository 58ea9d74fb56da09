package origin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestPassthrough(t *testing.T) {
	var got *http.Request
	r := serve(t, Config{Header: bearer("s3cret")}, func(w http.ResponseWriter, req *http.Request) {
		got = req
		maps.Copy(w.Header(), http.Header{
			"Content-Type": {"text/csv"}, "Etag": {`"a"`}, "Cache-Control": {"no-store"},
			"Link": {"<x>; rel=next"}, "Set-Cookie": {"s=1"}, "X-Internal": {"1"}, "Server": {"x"},
		})
		fmt.Fprint(w, "a,b\n")
	})
	segments := []string{"a/b", "ü", "c"}
	resp, err := r.Passthrough(t.Context(), "123", history, segments, "from=1&to=%20")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || string(body) != "a,b\n" || resp.Status != 200 {
		t.Errorf("%d %q, %v", resp.Status, body, err)
	}
	if want := "/api/tenants/123/history/a%2Fb/%C3%BC/c?from=1&to=%20"; got.RequestURI != want {
		t.Errorf("requested %s, want %s", got.RequestURI, want)
	}
	want := http.Header{
		"Content-Type": {"text/csv"}, "Etag": {`"a"`}, "Cache-Control": {"no-store"},
		"Link": {"<x>; rel=next"}, "Content-Length": {"4"},
	}
	if diff := cmp.Diff(want, resp.Header); diff != "" {
		t.Error(diff)
	}
	for name, value := range map[string]string{
		"X-Tenant-Id": "123", "Authorization": "Bearer s3cret",
	} {
		if got.Header.Get(name) != value {
			t.Errorf("%s: got %q, want %q", name, got.Header.Get(name), value)
		}
	}
	resp, err = r.Passthrough(t.Context(), "123", credits, []string{"x"}, "a=b")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if want := "/api/tenants/123/users/x/credits?full=1&a=b"; got.RequestURI != want {
		t.Errorf("requested %s, want %s", got.RequestURI, want)
	}
}

func TestInvalidPassthroughsAreNotSent(t *testing.T) {
	var requests atomic.Int64
	r := serve(t, Config{}, func(http.ResponseWriter, *http.Request) { requests.Add(1) })
	x := []string{"x"}
	for _, tt := range []struct {
		tenant   string
		segments []string
		query    string
	}{
		{"..", x, ""}, {"a/b", x, ""},
		{"t", nil, ""}, {"t", []string{}, ""}, {"t", []string{"a", ""}, ""},
		{"t", []string{"..", "a"}, ""}, {"t", []string{"a", "."}, ""},
		{"t", []string{"a\x00"}, ""}, {"t", []string{"\xff"}, ""},
		{"t", []string{strings.Repeat("k", 513)}, ""},
		{"t", strings.Split(strings.Repeat("kkkkkkkkk/", 500)+"k", "/"), ""},
		{"t", x, "a b"}, {"t", x, "a\r\nX: y"}, {"t", x, "a#b"}, {"t", x, "ü"}, {"t", x, "\x7f"},
		{"t", x, strings.Repeat("q", 8<<10+1)},
	} {
		_, err := r.Passthrough(t.Context(), tt.tenant, history, tt.segments, tt.query)
		if !errors.Is(err, errName) || outcome(err) != reasonMalformed {
			t.Errorf("%.60q: %v", tt, err)
		}
	}
	if n := requests.Load(); n != 0 {
		t.Errorf("the origin got %d requests", n)
	}
}

func TestPassthroughStatus(t *testing.T) {
	for status, want := range map[int]string{
		200: "ok", 201: "ok", 204: "ok", 206: "ok", 400: "ok", 404: "ok", 409: "ok", 410: "ok",
		422: "ok", 302: reasonRedirect, 304: reasonStatus, 401: reasonStatus, 403: reasonStatus,
		429: reasonThrottled, 500: reasonStatus, 502: reasonStatus, 503: reasonStatus,
	} {
		r := serve(t, Config{Retries: -1}, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			if status != 204 && status != 304 {
				fmt.Fprint(w, "<html>")
			}
		})
		resp, err := r.Passthrough(t.Context(), "123", history, []string{"x"}, "")
		if outcome(err) != want {
			t.Errorf("%d: got %v, want %s", status, err, want)
		}
		if err != nil {
			continue
		}
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.Status != status || string(body) != "<html>" && status != 204 {
			t.Errorf("%d: %d %q, %v", status, resp.Status, body, err)
		}
		resp.Body.Close()
	}
}

func TestPassthroughRedirects(t *testing.T) {
	for to, want := range map[string]string{
		"/v2/123/history/a/b%2Fc":                            "ok",
		"/v2/123/history/a/b/c":                              reasonRedirect,
		"/v2/124/history/a/b%2Fc":                            reasonRedirect,
		"http://127.0.0.2:1/api/tenants/123/history/a/b%2Fc": reasonRedirect,
	} {
		r := serve(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
			if strings.HasPrefix(req.URL.Path, "/api/") {
				w.Header().Set("Location", to)
				w.WriteHeader(http.StatusTemporaryRedirect)
			}
		})
		resp, err := r.Passthrough(t.Context(), "123", history, []string{"a", "b/c"}, "")
		if err == nil {
			resp.Body.Close()
		}
		if outcome(err) != want {
			t.Errorf("%s: got %v, want %s", to, err, want)
		}
	}
}

// passthrough reads a whole response. It returns the size of the body.
func passthrough(ctx context.Context, r *Reader) (int64, error) {
	resp, err := r.Passthrough(ctx, "123", history, []string{"x"}, "")
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	return io.Copy(io.Discard, resp.Body)
}

func TestPassthroughFaultsFreeTheSlot(t *testing.T) {
	t.Parallel()
	const maxBytes = 1000
	largest := strings.Repeat("x", maxBytes)
	tests := map[string]struct {
		respond func(net.Conn)
		want    string
	}{
		"no response":     {sendAndHang(""), reasonTimeout},
		"head stops":      {sendAndHang("HTTP/1.1 200 OK\r\nX: "), reasonTimeout},
		"no body":         {sendAndHang(ok200 + "Content-Length: 10\r\n\r\n"), reasonTimeout},
		"body stops":      {sendAndHang(ok200 + "Content-Length: 10\r\n\r\n{"), reasonTimeout},
		"slow body":       {sendSlowly(ok200 + "\r\n{"), reasonTimeout},
		"truncated body":  {send(ok200 + "Content-Length: 10\r\n\r\n{"), reasonConnect},
		"truncated chunk": {send(ok200 + "Transfer-Encoding: chunked\r\n\r\n9\r\n{}"), reasonConnect},
		"endless body":    {sendEndless(ok200 + "\r\n"), reasonOversized},
		"Content-Length too large": {
			sendAndHang(ok200 + "Content-Length: 100000000\r\n\r\n"), reasonOversized,
		},
		"largest body":  {send(ok200 + "Content-Length: 1000\r\n\r\n" + largest), "ok"},
		"one more byte": {send(ok200 + "\r\n" + largest + "x"), reasonOversized},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := serveRaw(t, func(c net.Conn, _ string) { tt.respond(c) })
			timeout := timeoutFor(tt.want, 200*time.Millisecond)
			r := newReader(t, Config{
				URL: url, Timeout: timeout, ListTimeout: patientTimeout, MaxBytes: maxBytes, Retries: -1,
				Concurrency: 1, MaxWaiting: 1,
			})
			for range 2 { // the second passthrough needs the slot of the first
				started := time.Now()
				n, err := passthrough(t.Context(), r)
				if outcome(err) != tt.want || n > maxBytes {
					t.Errorf("%d bytes, %v, want %s", n, err, tt.want)
				}
				checkDuration(t, started, tt.want, timeout)
			}
			r.Close()
		})
	}
}

// A body that does not arrive occupies its slot until it is closed, its context ends, or the
// time-out of a forgotten body ends.
func TestPassthroughBodyHoldsSlot(t *testing.T) {
	hang := func(w http.ResponseWriter, req *http.Request) {
		// net/http drains a small body on Close. It would wait for a mutex, which stops the bubble.
		w.Header().Set("Content-Length", "1000000")
		writeJSON(w, "{")
		_ = http.NewResponseController(w).Flush()
		<-req.Context().Done()
	}
	cfg := Config{
		Timeout: 300 * time.Millisecond, ListTimeout: time.Second, Concurrency: 1, MaxWaiting: 1,
	}
	for name, end := range map[string]func(*Response, context.CancelFunc){
		"closed":    func(resp *Response, _ context.CancelFunc) { resp.Body.Close() },
		"canceled":  func(_ *Response, cancel context.CancelFunc) { cancel() },
		"forgotten": func(*Response, context.CancelFunc) {},
	} {
		inBubble(t, cfg, hang, func(t *testing.T, r *Reader, _ *memoryNetwork) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			first, err := r.Passthrough(ctx, "123", history, []string{"x"}, "")
			if err != nil {
				t.Fatal(err)
			}
			defer first.Body.Close()
			brief, stop := context.WithTimeout(t.Context(), 50*time.Millisecond)
			_, err = r.Passthrough(brief, "124", history, []string{"x"}, "")
			if stop(); outcome(err) != reasonCanceled {
				t.Errorf("%s: second passthrough while the slot is in use: %v", name, err)
			}
			end(first, cancel)
			for started, poll := time.Now(), time.Tick(10*time.Millisecond); ; <-poll {
				resp, err := r.Passthrough(t.Context(), "124", history, []string{"x"}, "")
				if err == nil {
					resp.Body.Close()
					break
				}
				if time.Since(started) > 3*time.Second {
					t.Fatalf("%s: the slot was not freed: %v", name, err)
				}
			}
			if n, err := io.Copy(io.Discard, first.Body); err == nil {
				t.Errorf("%s: read %d bytes after the end", name, n)
			}
		})
	}
}

func TestSlowReceiversDelayNoRead(t *testing.T) {
	r := serve(t, Config{Concurrency: 1, TenantConcurrency: func(string) int { return 1 }},
		func(w http.ResponseWriter, req *http.Request) {
			if strings.Contains(req.URL.Path, "/history/") {
				writeJSON(w, strings.Repeat("x", 1<<20))
				return
			}
			writeJSON(w, `{"id":"x","v":1}`)
		})
	resp, err := r.Passthrough(t.Context(), "123", history, []string{"x"}, "")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := r.Get(t.Context(), "123", role, "x", ""); err != nil {
		t.Error(err)
	}
}

func TestLongBodyMayExceedTimeout(t *testing.T) {
	const pieces = 6
	inBubble(t, Config{Timeout: 500 * time.Millisecond}, func(w http.ResponseWriter, _ *http.Request) {
		for range pieces {
			fmt.Fprint(w, strings.Repeat("x", extendEvery))
			_ = http.NewResponseController(w).Flush()
			time.Sleep(400 * time.Millisecond)
		}
	}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		if n, err := passthrough(t.Context(), r); err != nil || n != pieces*extendEvery {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
}

func TestPassthroughStreams(t *testing.T) {
	next := make(chan struct{})
	r := serve(t, Config{}, func(w http.ResponseWriter, _ *http.Request) {
		for range 3 {
			fmt.Fprint(w, "piece")
			_ = http.NewResponseController(w).Flush()
			<-next
		}
	})
	resp, err := r.Passthrough(t.Context(), "123", history, []string{"x"}, "")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	for range 3 {
		p := make([]byte, 5)
		if _, err := io.ReadFull(resp.Body, p); err != nil || !bytes.Equal(p, []byte("piece")) {
			t.Errorf("%q, %v", p, err)
		}
		next <- struct{}{}
	}
	if n, err := resp.Body.Read(make([]byte, 1)); n != 0 || err != io.EOF {
		t.Errorf("%d, %v", n, err)
	}
}

func TestPassthroughRetriesBeforeHead(t *testing.T) {
	requests := 0
	r := serve(t, Config{}, func(w http.ResponseWriter, _ *http.Request) {
		if requests++; requests < 3 {
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	if _, err := passthrough(t.Context(), r); err != nil || requests != 3 {
		t.Errorf("%v after %d requests", err, requests)
	}
}
