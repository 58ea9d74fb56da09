package samplewrapper_test

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http/httptest"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type byName struct{}

func (byName) Map(doc []byte) (key string, value []byte, version uint64, versioned bool,
	err error) {
	var d struct {
		Name    string
		Value   json.RawMessage
		Version uint64
	}
	err = json.Unmarshal(doc, &d)
	return d.Name, d.Value, d.Version, true, err
}

// TestOriginReaderReadsSample reads the sample through the client that nodes use.
func TestOriginReaderReadsSample(t *testing.T) {
	server := httptest.NewServer(samplewrapper.New(samplewrapper.Config{Items: 1200}))
	defer server.Close()
	const path = "/api/tenants/{tenant}/configs"
	r, err := origin.New(origintest.WithDefaults(origin.Config{URL: server.URL}),
		[]origin.Kind{{Name: "config", ItemPath: path + "/{key}", ListPath: path, Document: byName{}}},
		slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	kind := &cache.Kind{Name: "config"}
	doc, err := r.Get(t.Context(), "123", kind, "locale", "")
	if err != nil || string(doc.Value) != `"en-GB"` || doc.Version != 1 || doc.ETag == "" {
		t.Errorf("%+v, %v", doc, err)
	}
	_, err = r.Get(t.Context(), "123", kind, "locale", doc.ETag)
	if !errors.Is(err, cache.ErrNotModified) {
		t.Error(err)
	}
	for _, key := range []string{
		"none", "../roles/admin", "locale/", "%2e%2e", "locale?x", "locale#x", "locale;x",
	} {
		if _, err = r.Get(t.Context(), "123", kind, key, ""); !errors.Is(err, cache.ErrAbsent) {
			t.Errorf("%s: %v", key, err)
		}
	}
	n := 0
	count := func(docs []cache.Document, _ time.Duration) error {
		for _, d := range docs {
			if d.Err == nil {
				n++
			}
		}
		return nil
	}
	if _, err := r.List(t.Context(), "123", kind, "", count); err != nil || n != 1200 {
		t.Errorf("%d documents, %v", n, err)
	}
	if _, err := r.List(t.Context(), "nobody", kind, "", count); !errors.Is(err, cache.ErrAbsent) {
		t.Error(err)
	}
}
