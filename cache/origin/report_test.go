package origin

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// logBuffer collects the lines of a JSON log.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// lines returns the lines with a level of at least info.
func (b *logBuffer) lines(t *testing.T) (all []map[string]any) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for line := range strings.Lines(b.text.String()) {
		var fields map[string]any
		if err := json.Unmarshal([]byte(line), &fields); err != nil {
			t.Fatal(err)
		}
		all = append(all, fields)
	}
	return all
}

func (b *logBuffer) logger() *slog.Logger { return slog.New(slog.NewJSONHandler(b, nil)) }

func TestFailedReadsAreLoggedOnce(t *testing.T) {
	var broken atomic.Bool
	broken.Store(true)
	cfg := Config{Retries: -1, Header: bearer("hunter2")}
	log := &logBuffer{}
	inLoggingBubble(t, cfg, log.logger(), func(w http.ResponseWriter, _ *http.Request) {
		if !broken.Load() {
			writeJSON(w, `{"id":"u/1"}`)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		w.WriteHeader(http.StatusInternalServerError)
		_, _ = w.Write([]byte("<h1>Oops\x1b[31m\nhunter2" + strings.Repeat("x", 300)))
		http.NewResponseController(w).Flush() // no Content-Length
	}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		for range 61 {
			_, _ = r.Get(t.Context(), "t", credits, "u/1", "")
		}
		lines := log.lines(t)
		if len(lines) != 1 {
			t.Fatalf("%d lines: %v", len(lines), lines)
		}
		want := map[string]any{
			"level": "WARN", "tenant": "t", "kind": "credits", "key": "u/1", "reason": "status",
			"request": "GET /api/tenants/t/users/u%2F1/credits", "status": 500.0,
			"content_type": "text/html", "error": "status 500",
			"body": "<h1>Oops\x1b[31m\n******" + strings.Repeat("x", 200-len("<h1>Oops\x1b[31m\nhunter2")),
			"now":  "serving cached values, else answering 503; trying again with the next read",
		}
		for name, value := range want {
			if lines[0][name] != value {
				t.Errorf("%s: got %v, want %v", name, lines[0][name], value)
			}
		}
		if text := log.text.String(); strings.ContainsAny(text, "\x1b") ||
			strings.Contains(text, "hunter2") || strings.Contains(text, "full=1") {
			t.Errorf("a control character or a secret in %s", text)
		}
		faults := r.cfg.Faults.Of("t")
		if len(faults) != 1 ||
			!strings.Contains(faults[0].Response, `500 text/html "<h1>Oops\x1b[31m\n`) {
			t.Errorf("remembered %+v", faults)
		}

		broken.Store(false)
		time.Sleep(2 * time.Second)
		if _, err := r.Get(t.Context(), "t", credits, "u/1", ""); err != nil {
			t.Fatal(err)
		}
		if lines := log.lines(t); len(lines) != 2 || lines[1]["msg"] != "origin answers again" ||
			lines[1]["reason"] != "status" || lines[1]["failures"].(float64) < 5 {
			t.Errorf("after the end: %v", lines)
		}
	})
}

// TestConsequences checks what the log says about different failures.
func TestConsequences(t *testing.T) {
	log := &logBuffer{}
	cfg := Config{Retries: -1}
	inLoggingBubble(t, cfg, log.logger(), func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.Contains(r.URL.Path, "history"):
			w.WriteHeader(http.StatusUnauthorized)
		case strings.HasSuffix(r.URL.Path, "/roles"):
			w.Header().Set("Retry-After", "7")
			w.WriteHeader(http.StatusTooManyRequests)
		default:
			writeJSON(w, `[]`)
		}
	}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		_, _ = r.List(t.Context(), "a", role, "", ignorePage)
		_, _ = r.Get(t.Context(), "b", role, "x", "")
		_, _ = r.Passthrough(t.Context(), "c", history, []string{"x", "y"}, "secret=hunter2")
		for i, want := range []map[string]any{
			{"reason": "throttled", "request": "GET /api/tenants/a/roles",
				"now": "serving cached values, and reading other items one by one; next try in 7s"},
			{"reason": "malformed", "request": "GET /api/tenants/b/roles/x", "status": 200.0, "body": "[]"},
			{"reason": "status", "request": "GET /api/tenants/c/history/x/y", "key": "x/y",
				"now": "answering 503; trying again with the next read"},
		} {
			lines := log.lines(t)
			if len(lines) != 3 {
				t.Fatalf("%d lines: %v", len(lines), lines)
			}
			for name, value := range want {
				if lines[i][name] != value {
					t.Errorf("%s: got %v, want %v", name, lines[i][name], value)
				}
			}
		}
		if strings.Contains(log.text.String(), "hunter2") {
			t.Errorf("a secret in %s", log.text.String())
		}
	})
}

func TestUnreachableOriginIsLogged(t *testing.T) {
	log := &logBuffer{}
	cfg := Config{Retries: -1}
	inLoggingBubble(t, cfg, log.logger(), func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, `{}`)
	}, func(t *testing.T, r *Reader, network *memoryNetwork) {
		network.down.Store(true)
		for range 100 {
			_, _ = r.Get(t.Context(), "t", credits, "a", "")
		}
		network.down.Store(false)
		time.Sleep(2 * time.Second)
		_, _ = r.Get(t.Context(), "t", credits, "a", "")
		var messages []string
		for _, line := range log.lines(t) {
			messages = append(messages, line["msg"].(string))
		}
		if got := strings.Join(messages, ", "); got != "origin reads fail, origin does not respond, "+
			"origin answers again, origin responds again" {
			t.Error(got)
		}
	})
}

func TestMask(t *testing.T) {
	for text, want := range map[string]string{
		"no token":                    "no token",
		`invalid token "hunter2-abc"`: `invalid token "******"`,
		"hunter2-abc, hunter2-abc":    "******, ******",
		"the excerpt ends in hunter2": "the excerpt ends in ******",
		"the excerpt ends in hun":     "the excerpt ends in hun",
	} {
		if got := mask(text, "hunter2-abc"); got != want {
			t.Errorf("%s: got %s", text, got)
		}
	}
}
