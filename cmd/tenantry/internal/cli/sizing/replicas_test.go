package sizing

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

const withoutRedis = "TENANTRY_REDIS_MODE=none"

// replicasFor plans for machines with 2 cores and 4 GiB.
func replicasFor(l Load) (*Plan, error) {
	cfg, err := config.Options{}.Parse("tenantry.yaml",
		[]byte(balancesInPostgres), []string{withoutRedis})
	if err != nil {
		return nil, err
	}
	l.Tenants = l.Active
	l.Cores = 2
	l.Memory = 4 << 30
	if err := l.Configure(cfg); err != nil {
		return nil, err
	}
	return l.Plan()
}

func TestEachReplicaHoldsAllTenants(t *testing.T) {
	ofCluster := regexp.MustCompile(`(?i)redis|gossip|owner|recovery|cluster|\bring`)
	for reads, nodes := range map[int]int{1000: 2, 10_000: 3} {
		p, err := replicasFor(Load{Active: 5000, Reads: reads, Events: 10})
		if err != nil {
			t.Fatal(err)
		}
		if p.all != nodes || p.tenants != 5000 {
			t.Errorf("%d reads: %d × %v tenants, want %d × 5000", reads, p.all, p.tenants, nodes)
		}
		var out strings.Builder
		fmt.Fprintln(&out, p.Results())
		if err := strictyaml.Encode(&out, p.Config(), false); err != nil {
			t.Fatal(err)
		}
		if err := json.NewEncoder(&out).Encode(p.Config()); err != nil {
			t.Fatal(err)
		}
		if word := ofCluster.FindString(out.String()); word != "" {
			t.Errorf("a plan for replicas has %q: %s", word, &out)
		}
	}
}

func TestLoadsThatReplicasRefuse(t *testing.T) {
	for name, c := range map[string]struct {
		load Load
		want string
	}{
		"too many reads":   {Load{Active: 10, Reads: 20_000}, "need 3.6 cores"},
		"too many tenants": {Load{Active: 1_000_000, Reads: 1}, "a cluster with Redis"},
		"a recovery":       {Load{Active: 10, Recovery: time.Hour}, "--recovery"},
		"used lists":       {Load{Active: 10, UsedLists: 1}, "--used-lists"},
		"shards":           {Load{Active: 10, Shards: 3}, "--shards"},
	} {
		_, err := replicasFor(c.load)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestEachReplicaReadsTheDatabase(t *testing.T) {
	cluster := estimate(t, balancesInPostgres, 200, 1)
	replicas := estimate(t, balancesInPostgres, 200, 1, withoutRedis)
	for key, more := range map[string]float64{
		"postgresRest":      4 * pollMicros / 1e3,
		"postgresChanges":   statementMicros / 1e3,
		"postgresRefreshes": cluster["postgresRefreshes"],
		"postgresNoes":      0,
	} {
		if got := replicas[key] - cluster[key]; math.Abs(got-more) > 1e-6 {
			t.Errorf("%s: two replicas cost %v ms more than a cluster, want %v", key, got, more)
		}
	}
}
