package origin_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
)

type wholeDocument struct{}

func (wholeDocument) Map(doc []byte) (string, []byte, uint64, bool, error) {
	return "", doc, 0, false, nil
}

type sqlError string

func (e sqlError) Error() string    { return string(e) }
func (e sqlError) SQLState() string { return string(e) }

type answerAll struct{}

func (answerAll) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	fmt.Fprint(w, "{}")
	return w.Result(), nil
}

// mixedReader has the kind "sql" in a database, and the kind "http" at a service that works.
func mixedReader(t *testing.T, rows origin.Rows) *origin.Reader {
	t.Helper()
	r, err := origin.New(origintest.WithDefaults(origin.Config{
		URL: "http://127.0.0.1", Connections: 4,
		Wrap: func(http.RoundTripper) http.RoundTripper { return answerAll{} },
	}), []origin.Kind{
		{Name: "sql", Rows: rows, Document: wholeDocument{}},
		{Name: "http", ItemPath: "/{tenant}/{key}", Document: wholeDocument{}},
	}, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestDatabaseFaults(t *testing.T) {
	refused := func(err error) error { return fmt.Errorf("%w: %w", origin.ErrNoConnection, err) }
	for _, tt := range []struct {
		err      error
		reason   string
		outage   bool
		attempts int
	}{
		{refused(sqlError("28P01")), "connect", true, 1},
		{refused(sqlError("53300")), "status", true, 3},
		{refused(origin.ErrPoolBusy), "throttled", true, 1},
		{sqlError("57P01"), "status", true, 3},
		{sqlError("57014"), "timeout", true, 1},
		{sqlError("42703"), "status", false, 1},
		{sqlError("22012"), "status", false, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			r := mixedReader(t, func(context.Context, string, string, func(string, []byte) error) error {
				attempts++
				return tt.err
			})
			_, err := r.Get(t.Context(), "a", &cache.Kind{Name: "sql"}, "k", "")
			f, ok := errors.AsType[*cache.FaultError](err)
			if !ok || f.Reason != tt.reason || f.Outage != tt.outage || attempts != tt.attempts {
				t.Errorf("%v: %#v after %d attempts; want %+v", tt.err, err, attempts, tt)
			}
		})
	}
}

func TestDatabaseOutageSparesHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		r := mixedReader(t, func(context.Context, string, string, func(string, []byte) error) error {
			attempts++
			return origin.ErrNoConnection
		})
		for i := range 20 {
			tenant := fmt.Sprint(i)
			if _, err := r.Get(t.Context(), tenant, &cache.Kind{Name: "sql"}, "k", ""); err == nil {
				t.Error("the database answers")
			}
			if _, err := r.Get(t.Context(), tenant, &cache.Kind{ID: 1, Name: "http"}, "k", ""); err != nil {
				t.Error(err)
			}
		}
		if attempts != 5 {
			t.Errorf("%d reads tried the database, but its breaker opens after 5", attempts)
		}
	})
}

func TestBusyPoolOpensNoBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		r := mixedReader(t, func(ctx context.Context, _, _ string, _ func(string, []byte) error) error {
			attempts++
			<-ctx.Done()
			return fmt.Errorf("%w: %w: %w", origin.ErrNoConnection, origin.ErrPoolBusy, ctx.Err())
		})
		kind := &cache.Kind{Name: "sql"}
		for i := range 50 {
			tenant := fmt.Sprint(i % 6)
			_, _ = r.Get(t.Context(), tenant, kind, "k", "")
			if r.IsDown() || r.Refusal(tenant, kind) != nil || attempts != i+1 {
				t.Fatalf("a breaker is open after %d reads", attempts)
			}
		}
	})
}

func TestTenantGetsHalfOfTheConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r := mixedReader(t, func(ctx context.Context, _, _ string, _ func(string, []byte) error) error {
			<-ctx.Done()
			return ctx.Err()
		})
		for _, step := range []struct {
			tenant   string
			inFlight int
		}{{"a", 2}, {"b", 4}, {"c", 4}} {
			for range 3 {
				go func() { _, _ = r.Get(ctx, step.tenant, &cache.Kind{Name: "sql"}, "k", "") }()
			}
			synctest.Wait()
			if got := r.Load().InFlight; got != step.inFlight {
				t.Errorf("with tenant %s: %d reads in flight, want %d", step.tenant, got, step.inFlight)
			}
		}
	})
}
