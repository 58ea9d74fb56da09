package measure

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

const midnightConfig = `
kinds:
  preset: postgres
  overrides:
    role:
      items: {owner: {permissions: ["*"]}}
    user-status:
      postgres:
        query: |
          select id as tenant, owner as key, 'active' as status, array['owner'] as roles from orgs
    plan:
      postgres:
        query: |
          select id as tenant, array['docs.*'] as permissions from orgs
          where paid_until >= current_date
            and coalesce(ends_at, 'infinity') + interval '3 days' > now()
`

// midnight is a cluster whose tenants with odd numbers have paid until the end of the day.
type midnight struct {
	*nodetest.Database

	nodes []nodetest.Decider
	at    time.Time
}

func startMidnight(tb testing.TB, orgs, nodes int) *midnight {
	m := &midnight{Database: nodetest.NewDatabase(tb, fmt.Sprintf(`
		create table orgs (id int primary key, owner text, paid_until date, ends_at timestamptz);
		create index on orgs (ends_at);
		insert into orgs select generate_series(1, %d), 'ann', 'infinity';
		analyze`, orgs), midnightConfig)}
	for _, n := range m.StartDerived(nodes) {
		m.nodes = append(m.nodes, nodetest.NewDecider(tb, n))
	}
	return m
}

// schedule gives the role of the running nodes a zone in which the day ends soon.
func (m *midnight) schedule(after time.Duration) {
	m.at = time.Now().UTC().Add(after).Truncate(time.Second)
	tomorrow := m.at.Round(24 * time.Hour)
	m.MustExec(fmt.Sprintf(`alter role tenantry set timezone = 'interval ''%.0f s''';
		update orgs set paid_until = date '%s' - 1 where id %% 2 = 1`,
		tomorrow.Sub(m.at).Seconds(), tomorrow.Format(time.DateOnly)))
}

func (m *midnight) allows(org int, isCurrent bool) (bool, error) {
	res, err := m.nodes[org%len(m.nodes)].Authorize(m.TB.Context(), &tenantryv1.AuthorizeRequest{
		Tenant: strconv.Itoa(org), UserId: "ann", Operation: "docs.read", Current: isCurrent,
	})
	return res.GetAllowed(), err
}

func TestCurrentAnswerAtMidnight(t *testing.T) {
	m := startMidnight(t, 2, 1)
	m.schedule(4 * time.Second)
	for proofs := 0; proofs < 3 || time.Now().Before(m.at); proofs++ { // two proofs find the zone
		if _, err := m.allows(1, true); err != nil {
			t.Fatal(err)
		}
	}
	for org, want := range map[int]bool{1: false, 2: true} {
		if got, err := m.allows(org, true); got != want || err != nil {
			t.Errorf("tenant %d: got %t, %v, want %t", org, got, err, want)
		}
	}
}

// BenchmarkMidnight asks three nodes for 10,000 tenants in turn, as fast as they answer, while half
// of the plans end. No decision may fail. It measures how long after midnight the last wrong yes
// was asked for.
func BenchmarkMidnight(b *testing.B) {
	const callers, bound = 32, 4 * time.Second
	orgs := testsize.Choose(200, 10_000)
	m := startMidnight(b, orgs, 3)
	var asked, decided, lastYes atomic.Int64
	ask := func() {
		org := 1 + int(asked.Add(1))%orgs
		since := time.Since(m.at)
		isAllowed, err := m.allows(org, false)
		if m.at.IsZero() || since < 0 {
			return
		}
		decided.Add(1)
		hasPaid := org%2 == 0
		switch {
		case err != nil, hasPaid && !isAllowed, !hasPaid && isAllowed && since > bound:
			b.Errorf("tenant %d, %v after midnight: %t, %v", org, since, isAllowed, err)
		case !hasPaid && isAllowed:
			lastYes.Store(since.Milliseconds())
		}
	}
	askWhile := func(goesOn func() bool) {
		var running sync.WaitGroup
		for range callers {
			running.Go(func() {
				for goesOn() && !b.Failed() {
					ask()
				}
			})
		}
		running.Wait()
	}
	start := time.Now()
	askWhile(func() bool { return int(asked.Load()) < orgs })
	onePass := time.Since(start)
	for b.Loop() {
		m.schedule(bound + onePass) // the new zone is a doubt too
		askWhile(func() bool { return time.Since(m.at) < 2*bound || int(decided.Load()) < 2*orgs })
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(decided.Load()), "decisions")
	b.ReportMetric(float64(lastYes.Load()), "last-yes-ms")
}
