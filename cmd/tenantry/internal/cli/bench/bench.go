package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/rpc/client"
)

// Test is a load test. Its fields are the flags of the command.
type Test struct {
	Workload

	// Tenants are in the order of their share of the requests.
	Tenants []string
	// Users and Operations replace the lists of each tenant, unless they are empty.
	Users, Operations    []string
	Rate, Concurrency    int
	For, WarmUp, Timeout time.Duration
	Zipf                 float64
	Route, NearCache     bool
	// Origin is the URL of the service to compare with, and Config a node's configuration file.
	Origin, Config string
	// Environ has the variables that override Config, as from [os.Environ].
	Environ []string
	// HTML is the file for the page.
	HTML string

	progress func(string)
}

// Workload is the type of the questions. The zero value asks for decisions with credits.
type Workload struct {
	// Kind selects plain reads of its entries.
	Kind        string
	SkipCredits bool
}

// The kinds that a decision reads.
const (
	kindStatus  = "user-status"
	kindRole    = "role"
	kindCost    = "credit-config"
	kindBalance = "credit-balance"
)

const (
	maxRate        = 10_000_000
	maxConcurrency = 10_000
	maxDuration    = 7 * 24 * time.Hour
	// maxSamples limits the timeline. A long run has longer intervals.
	maxSamples = 600
)

// Check reports all wrong flags. It removes empty and repeated names.
func (t *Test) Check() error {
	t.Tenants, t.Users, t.Operations = tidy(t.Tenants), tidy(t.Users), tidy(t.Operations)
	var errs []error
	require := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	require(len(t.Tenants) > 0, "--tenants: name at least one, such as --tenants 123,456")
	require(t.Rate >= 1 && t.Rate <= maxRate, "--rate %d: must be 1 to %d", t.Rate, maxRate)
	require(t.Concurrency >= 1 && t.Concurrency <= maxConcurrency,
		"--concurrency %d: must be 1 to %d", t.Concurrency, maxConcurrency)
	require(t.For > 0 && t.For <= maxDuration, "--for %v: must be above 0s and at most 7d", t.For)
	require(t.WarmUp >= 0 && t.WarmUp <= maxDuration, "--warm-up %v: must be 0s to 7d", t.WarmUp)
	require(t.Timeout > 0, "--timeout %v: must be above 0s", t.Timeout)
	require(t.Zipf >= 0 && t.Zipf <= 10, "--zipf %v: must be 0 to 10", t.Zipf)
	require(t.Kind == "" || !t.SkipCredits && len(t.Users)+len(t.Operations) == 0,
		"--kind makes no decisions; remove --users, --operations, and --skip-credits")
	require(t.Config == "" || t.Origin != "", "--config needs --origin")
	return errors.Join(append(errs, t.checkHTML())...)
}

func tidy(names []string) (all []string) {
	seen := map[string]bool{"": true}
	for _, name := range names {
		if name = strings.TrimSpace(name); !seen[name] {
			all, seen[name] = append(all, name), true
		}
	}
	return all
}

// Errors of [Test.Run], beside the errors of the Go client.
var (
	// ErrUsage means that the flags do not fit the cluster. The text says what to change.
	ErrUsage = errors.New("cannot start")
	// ErrOrigin means that the origin failed the first question.
	ErrOrigin = errors.New("no answer from the origin")
)

// Run loads the cluster of cfg. Then it asks the origin the same questions. If ctx ends during the
// load, the report covers the time until then. Calls of progress do not overlap.
func (t *Test) Run(ctx context.Context, cfg client.Config, progress func(string)) (*Report, error) {
	t.progress = progress
	nodes, err := t.connect(cfg)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUsage, err)
	}
	defer nodes.Close()
	if t.Origin == "" {
		return t.compare(ctx, nodes, nil)
	}
	service, err := t.NewService()
	if err != nil {
		return nil, fmt.Errorf("%w: --origin: %w", ErrUsage, err)
	}
	defer service.Close()
	return t.compare(ctx, nodes, service)
}

func (t *Test) compare(ctx context.Context, nodes cluster, service *Service) (*Report, error) {
	tenants, err := t.discover(ctx, nodes)
	if err != nil {
		return nil, err
	}
	seed := rand.Uint64()
	if service != nil {
		if err := service.probe(ctx, load.WorkingDay(tenants, t.Zipf, seed)()); err != nil {
			return nil, fmt.Errorf("%w at %s: %w; check --origin, and pass its token and paths with "+
				"--config", ErrOrigin, service.url, err)
		}
	}
	r := newReport(t, tenants)
	r.Summary = t.measure(ctx, "cluster", nodes, load.WorkingDay(tenants, t.Zipf, seed))
	if service != nil && ctx.Err() == nil {
		r.Origin = t.measure(ctx, "origin", service, load.WorkingDay(tenants, t.Zipf, seed))
		r.Origin.Answers = nil
	}
	r.Interrupted = ctx.Err() != nil
	return r, nil
}

// target answers questions.
type target interface {
	Ask(context.Context, load.Question) (load.Answer, error)
	// String describes the way and the address, without secrets.
	String() string
}

func (t *Test) measure(ctx context.Context, name string, to target,
	next func() load.Question) *Summary {
	g := &load.Generator{
		Rate: t.Rate, Concurrency: t.Concurrency, Timeout: t.Timeout, Next: next,
		Ask: func(ctx context.Context, q load.Question) (load.Answer, error) {
			answer, err := to.Ask(ctx, q)
			return answer, cause(ctx, err)
		},
	}
	t.follow(ctx, g, name+", warm-up", t.WarmUp)
	result, timeline := t.follow(ctx, g, name, t.For)
	s := Summarize(name, result)
	s.Target, s.Timeline = to.String(), timeline
	return s
}

// follow runs the generator, shows its progress, and keeps a timeline.
func (t *Test) follow(ctx context.Context, g *load.Generator, name string,
	d time.Duration) (*load.Result, []Sample) {
	timeline, total, recent := []Sample{}, load.NewResult(), load.NewResult()
	g.Interval = min(max(d/10, 100*time.Millisecond), time.Second)
	g.Report = func(r *load.Result) {
		total.Add(r)
		if recent.Add(r); recent.Elapsed >= d/maxSamples {
			timeline, recent = append(timeline, newSample(total.Elapsed, recent)), load.NewResult()
		}
		t.progress(fmt.Sprintf("%s: %v of %v, %d requests, %d errors, p99 %s", name,
			min(total.Elapsed.Round(g.Interval), d), d, total.Requests, total.Errors,
			timeText(total.Latency.Milliseconds(99))))
	}
	result := g.Run(ctx, d)
	return result, timeline
}
