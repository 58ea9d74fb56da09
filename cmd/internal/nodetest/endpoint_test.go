package nodetest

import (
	"io"
	"net/http"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestMetricsHaveSeriesAndSums(t *testing.T) {
	const page = `# HELP reads_total Reads, from 0
reads_total{why="no proof"} 2
reads_total{why="miss"} 3
tenants 1e+03
`
	url := StartOrigin(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, page)
	}))
	got, err := Access{}.endpoint(url).Metrics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]float64{
		`reads_total{why="no proof"}`: 2,
		`reads_total{why="miss"}`:     3,
		"reads_total":                 5,
		"tenants":                     1000,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("metrics (-want +got):\n%s", diff)
	}
}
