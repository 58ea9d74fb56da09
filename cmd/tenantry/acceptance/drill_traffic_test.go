package acceptance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// The tenants of testdata/drill/rows.sql.
const (
	busyTenant  = 1 // the only one that the writer changes
	firstWarm   = 2
	warmTenants = 20
	firstCold   = firstWarm + warmTenants
)

const (
	// promisedBound is the default of coherence.bound.
	promisedBound = 4 * time.Second
	// pastBound is long enough for a missing proof to show.
	pastBound = promisedBound + 2*time.Second
	// queryTimeout equals the default timeout of the libraries.
	queryTimeout  = 5 * time.Second
	writeInterval = 500 * time.Millisecond
)

// group is a group of questions that the table counts separately.
type group string

const (
	warm        group = "warm"
	withCurrent group = "current"
	justChanged group = "just changed"
)

// question is a decision with its right answer.
type question struct {
	group           group
	tenant          int
	user, operation string
	want            bool
}

func warmQuestions() (all []question) {
	for tenant := firstWarm; tenant < firstCold; tenant++ {
		all = append(all,
			question{warm, tenant, "ann", "docs.write", true},      // with a price
			question{warm, tenant, "bob", "docs.read", true},       // free
			question{warm, tenant, "cat", "docs.write", true},      // by her team
			question{warm, tenant, "bob", "docs.write", false},     // not by his role
			question{warm, tenant, "ann", "billing.read", false},   // not in the plan
			question{warm, tenant, "stranger", "docs.read", false}, // unknown
		)
	}
	return all
}

// answer is a decision, unless it has a failure.
type answer struct {
	isYes, isProvisional bool
	failure              string
}

// asker is one way to decide.
type asker func(question) answer

// The names of the askers.
const (
	plainQuery = "the query"
	goApp      = "Go"
	nodeApp    = "Node.js"
)

func askDatabase(pool *pgxpool.Pool, sql string) asker {
	return func(q question) (a answer) {
		ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
		defer cancel()
		if err := pool.QueryRow(ctx, sql, q.tenant, q.user, q.operation).Scan(&a.isYes); err != nil {
			a.failure = err.Error()
		}
		return a
	}
}

func askApp(url string) asker {
	transport := &http.Transport{MaxIdleConnsPerHost: nodetest.MaxCallers}
	c := &http.Client{Transport: transport, Timeout: 2 * queryTimeout}
	return func(q question) answer {
		res, err := c.Get(fmt.Sprintf("%s/%d/%s/%s?current=%t",
			url, q.tenant, q.user, q.operation, q.group == withCurrent))
		if err != nil {
			return answer{failure: errors.Unwrap(err).Error()} // without the URL
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		switch reply := strings.TrimSpace(fmt.Sprintf("%d %s", res.StatusCode, body)); {
		case reply == "200 fresh":
			return answer{isYes: true}
		case reply == "200 provisional":
			return answer{isYes: true, isProvisional: true}
		case res.StatusCode == http.StatusForbidden:
			return answer{}
		default:
			return answer{failure: reply}
		}
	}
}

// isWarm reports whether all tenants in use get right answers without the grace.
func (p *production) isWarm() bool {
	for _, q := range append(warmQuestions(), spend(justChanged), spend(withCurrent)) {
		for _, ask := range p.askers {
			if ask(q) != (answer{isYes: q.want}) {
				return false
			}
		}
	}
	return true
}

// expect wants the right answer from all askers, without the grace.
func (p *production) expect(q question) {
	p.t.Helper()
	for name, ask := range p.askers {
		if got := ask(q); got != (answer{isYes: q.want}) {
			p.t.Errorf("%s answered %+v to %+v", name, got, q)
		}
	}
}

// spend needs the balance that the writer changes.
func spend(g group) question { return question{g, busyTenant, "ann", "docs.write", true} }

// traffic asks at a fixed rate, however slow the answers are, and changes the busy tenant.
type traffic struct {
	p       *production
	stopped chan struct{}
	running sync.WaitGroup

	mu           sync.Mutex
	results      []result
	removals     []time.Time // when the writer saw the commit, by the number of the leaver
	slowestWrite time.Duration
}

type result struct {
	answer

	group group
	asker string
	took  time.Duration
}

func startTraffic(p *production, questions []question) *traffic {
	tr := &traffic{p: p, stopped: make(chan struct{})}
	tr.every(50*time.Millisecond, func(n int) { tr.ask(questions[n%len(questions)]) })
	// This interval drifts against the writer's, so the questions come at all distances from a write.
	tr.every(writeInterval*19/10, func(int) {
		tr.ask(spend(withCurrent))
		tr.ask(spend(justChanged))
		tr.askForLeaver(withCurrent, 0)
		tr.askForLeaver(justChanged, promisedBound)
	})
	writer := p.newPool(1) // its connection is older than the event
	tr.every(writeInterval, func(int) { tr.write(writer) })
	return tr
}

func (tr *traffic) every(interval time.Duration, step func(n int)) {
	tr.running.Go(func() {
		ticks := time.Tick(interval)
		for n := 0; ; n++ {
			select {
			case <-ticks:
				step(n)
			case <-tr.stopped:
				return
			}
		}
	})
}

// stop waits for the last answers.
func (tr *traffic) stop() {
	end := time.Now()
	close(tr.stopped)
	tr.running.Wait()
	if len(tr.removals) == 0 || end.Sub(tr.removals[len(tr.removals)-1]) > pastBound {
		tr.p.t.Error("the application can no longer write")
	}
}

// write debits the busy tenant, and removes its next leaver.
func (tr *traffic) write(writer *pgxpool.Pool) {
	const sql = `with debit as (update orgs set credits = credits - 2.5 where id = $1)
		delete from members where org = $1 and user_id = $2`
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	begin := time.Now()
	_, err := writer.Exec(ctx, sql, busyTenant, fmt.Sprint("leaver-", len(tr.removals)))

	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.slowestWrite = max(tr.slowestWrite, time.Since(begin))
	if err == nil {
		tr.removals = append(tr.removals, time.Now())
	}
}

// askForLeaver asks for the last member whose removal has at least an age.
func (tr *traffic) askForLeaver(g group, age time.Duration) {
	tr.mu.Lock()
	removed, _ := slices.BinarySearchFunc(tr.removals, time.Now().Add(-age), time.Time.Compare)
	tr.mu.Unlock()
	if removed > 0 {
		tr.ask(question{g, busyTenant, fmt.Sprint("leaver-", removed-1), "docs.read", false})
	}
}

// ask sends a question to all askers at once. A wrong answer fails the test.
func (tr *traffic) ask(q question) {
	for name, ask := range tr.p.askers {
		tr.running.Go(func() {
			begin := time.Now()
			got := ask(q)
			took := time.Since(begin)

			isWrong := got.failure == "" && got.isYes != q.want
			// The price of the grace: a right lasts if the nodes could not learn of its end.
			isExcused := got.isProvisional && q.group == justChanged
			isUnproven := got.isProvisional && q.group == withCurrent
			if (isWrong && !isExcused) || isUnproven {
				tr.p.t.Errorf("%s answered %+v to %+v", name, got, q)
			}
			tr.mu.Lock()
			defer tr.mu.Unlock()
			tr.results = append(tr.results, result{got, q.group, name, took})
		})
	}
}

// tally sums up results.
type tally struct {
	asked, lost, provisional int
	slowest                  time.Duration
	failures                 map[string]int
}

func (t tally) String() string { return fmt.Sprint(t.lost, "/", t.asked) }

// count sums up the results of a group, after stop.
func (tr *traffic) count(g group, askers ...string) tally {
	sum := tally{failures: make(map[string]int)}
	for _, r := range tr.results {
		if r.group != g || !slices.Contains(askers, r.asker) {
			continue
		}
		sum.asked++
		sum.slowest = max(sum.slowest, r.took)
		if r.isProvisional {
			sum.provisional++
		}
		if r.failure != "" {
			sum.lost++
			sum.failures[r.asker+" "+r.failure]++
		}
	}
	return sum
}
