package bench

import (
	"context"
	"errors"
	"iter"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
)

// sickCluster has endless lists after a while, and fails each request after a second.
type sickCluster struct{ loaded time.Time }

func (sickCluster) String() string { return "<script>" }
func (sickCluster) Close()         {}

func (sickCluster) Ask(context.Context, load.Question) (load.Answer, error) {
	time.Sleep(time.Second)
	return load.Answer{}, errors.New("<script>\x1b")
}

func (c sickCluster) Keys(context.Context, string, string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var err error
		if time.Now().Before(c.loaded) {
			err = connect.NewWireError(connect.CodeUnavailable, errors.New("loading"))
		}
		for i := 0; yield(strconv.Itoa(i), err); {
			i++
		}
	}
}

func TestSickCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		test := &Test{
			Tenants: []string{"a"}, Rate: 10, Concurrency: 2, For: 5 * time.Second,
			Timeout: 2 * time.Second, progress: func(string) {},
		}
		if _, err := test.compare(t.Context(), sickCluster{time.Now().Add(time.Hour)}, nil); err == nil {
			t.Error("the test waited an hour for a list")
		}
		r, err := test.compare(t.Context(), sickCluster{time.Now().Add(5 * time.Second)}, nil)
		if err != nil || r.Err() == nil {
			t.Fatalf("got %v and %+v, want a report without answers", err, r)
		}
		var text strings.Builder
		_ = r.WriteText(&text)
		page := string(r.page())
		for _, want := range []string{"users: 10000", "fell behind", "38 were never sent", "12 × "} {
			if !strings.Contains(text.String(), want) || !strings.Contains(page, want) {
				t.Errorf("the text or the page lacks %q:\n%s", want, &text)
			}
		}
		if strings.Contains(page, "<script") || strings.Contains(text.String(), "\x1b") {
			t.Errorf("the cluster's text is not escaped:\n%s", page)
		}
	})
}
