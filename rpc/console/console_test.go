package console

import (
	"mime"
	"net/http"
	"net/http/httptest"
	"testing"
)

// Browsers refuse a file of the wrong type, because the answers forbid them to guess.
func TestContentTypesIgnoreTheHost(t *testing.T) {
	if err := mime.AddExtensionType(".js", "text/plain"); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"index.html":          "text/html; charset=utf-8",
		"assets/console.js":   "text/javascript; charset=utf-8",
		"assets/icon.svg":     "image/svg+xml",
		"assets/index.css":    "text/css; charset=utf-8",
		"assets/licenses.txt": "text/plain; charset=utf-8",
	}
	handler := Handler()
	for name := range load() {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/"+name, nil))
		if got := w.Header().Get("Content-Type"); got == "" || got != want[name] {
			t.Errorf("%s has the type %q, want %q", name, got, want[name])
		}
		delete(want, name)
	}
	if len(want) > 0 {
		t.Errorf("missing files: %v", want)
	}
}
