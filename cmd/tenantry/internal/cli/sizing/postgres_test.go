package sizing

import (
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
)

const balancesInPostgres = `
origin: {postgres: {url: "postgres://db/app"}}
kinds:
  preset: postgres
  overrides:
    role: {items: {owner: {permissions: ["*"]}}}
    credit-balance:
      postgres:
        query: select id as tenant, id as key, credits as "availableCredits" from orgs
        tables: {orgs: {tenant: changed.id, key: changed.id}}`

// estimate returns the results for two nodes, 2,100 tenants, and 5 % noes.
func estimate(t rapid.TB, file string, reads, events int, environ ...string) map[string]float64 {
	cfg, err := config.Options{}.Parse("tenantry.yaml", []byte(file), environ)
	if err != nil {
		t.Fatal(err)
	}
	l := Load{Tenants: 2100, Active: 2100, Reads: reads, Events: events, Noes: 5}
	if err := l.Configure(cfg); err != nil {
		t.Fatal(err)
	}
	values := make(map[string]float64)
	for _, r := range (&Plan{load: &l, all: 2}).postgresResults() {
		values[r.Key] = r.Value
	}
	return values
}

func TestPostgresLoad(t *testing.T) {
	const round = roundMicros + 2*statementMicros
	for _, c := range []struct {
		key           string
		reads, events int
		variable      string
		micros        float64
	}{
		{"postgresRest", 200, 1, "", 2*proofMicros + 4*pollMicros},
		{"postgresRest", 200, 1, "TENANTRY_ORIGIN_POSTGRES_POLL=20ms", 4*proofMicros + 50*pollMicros},
		{"postgresChanges", 200, 1, "", round + rowMicros},
		{"postgresChanges", 200, 500, "", 4*round + 500*rowMicros},
		{"postgresChanges", 200, 500, "TENANTRY_ORIGIN_POSTGRES_POLL=1h", 4*round + 500*rowMicros},
		{"postgresNoes", 200, 1, "", 10 * peekMicros},
		{"postgresNoes", 1e6, 1, "", 2 * outbox.MaxPeeksPerSecond * peekMicros},
		{"postgresNoes", 200, 1, "TENANTRY_DECISIONS_CONFIRM_NO=false", 0},
		{"postgresAudits", 1e6, 1, "", statementMicros},
		{"postgresRefreshes", 200, 1, "", 2100.0 / 2520 * listMicros}, // a TTL of 1 h
		{"postgresPlainCPU", 100, 1, "", 100 * (plainQueryMicros + wakeUpMicros)},
		{"postgresPlainCPU", 2000, 1, "", 2000*plainQueryMicros + maxWakeUps*wakeUpMicros},
	} {
		got, ok := estimate(t, balancesInPostgres, c.reads, c.events, c.variable)[c.key]
		if !ok || math.Abs(1000*got-c.micros) > 1 {
			t.Errorf("%+v: got %v ms", c, got)
		}
	}
	if got := estimate(t, "{}", 200, 1); len(got) > 0 {
		t.Errorf("an HTTP origin has the results %v", got)
	}
}

func TestPlainQueriesAreCheaperOnlyBelowBreakEven(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		reads := rapid.IntRange(1, 100_000).Draw(t, "reads")
		events := rapid.IntRange(1, 10_000).Draw(t, "events")
		got := estimate(t, balancesInPostgres, reads, events)
		saved := got["postgresPlainCPU"] - got["postgresCPU"]
		isBelow := float64(reads) < got["postgresBreakEven"]
		if math.Abs(saved) > 1e-6 && isBelow != (saved < 0) {
			t.Fatalf("the results contradict each other: %v", got)
		}
	})
}
