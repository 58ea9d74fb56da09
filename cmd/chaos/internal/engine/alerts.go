package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cmd/chaos/internal/library"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

const (
	// noticeTimeout limits the time until an alert's expression is true.
	noticeTimeout = 30 * time.Second
	// faultTime is the longest duration of a fault.
	faultTime = 24 * time.Second
	// No expression may be true for calmTime at first, and for pauseTime before its fault.
	calmTime      = 8 * time.Second
	pauseTime     = 2 * time.Second
	queryInterval = 250 * time.Millisecond
	// shortRange replaces the ranges in expressions, so that an alert soon forgets the previous fault.
	shortRange = "[10s]"
	trueAfter  = "true after s"
)

// Alerts returns steps that start a Prometheus with the rules in a file, and inject faults. Each
// fault has the form "fault: alert alert", where a plus sign joins faults of package nemesis or of
// alertFaults. A row for each alert has the time until its expression was true; -1 if it took too
// long.
func Alerts(rules string, faults ...string) []Step {
	steps := []Step{{Name: "no fault"}}
	var known []string
	for _, f := range faults {
		fault, list, _ := strings.Cut(f, ": ")
		alerts := strings.Fields(list)
		known = append(known, alerts...)
		steps = append(steps, Step{Name: fault, Do: func(ctx context.Context, r *Run, row *Row) error {
			row.Name = "" // each alert has its own row
			return r.notice(ctx, fault, alerts)
		}})
	}
	steps[0].Do = func(ctx context.Context, r *Run, row *Row) error {
		row.Name = ""
		return r.watchAlerts(ctx, rules, known)
	}
	return steps
}

// watchAlerts starts Prometheus. It checks that the rules have exactly the known alerts, and that
// no expression is true without a fault.
func (r *Run) watchAlerts(ctx context.Context, rules string, known []string) error {
	rules, err := filepath.Abs(rules)
	if err != nil {
		return err
	}
	if r.prometheus, err = r.Cluster.StartPrometheus(ctx, rules); err != nil {
		return err
	}
	if r.alerts, err = r.prometheus.Alerts(ctx); err != nil {
		return err
	}
	for name, expression := range r.alerts {
		r.alerts[name] = regexp.MustCompile(`\[\d+[mh]\]`).ReplaceAllString(expression, shortRange)
	}
	slices.Sort(known)
	if all := slices.Sorted(maps.Keys(r.alerts)); !slices.Equal(all, known) {
		return fmt.Errorf("the rules have the alerts %v, but there are faults for %v", all, known)
	}
	if r.await(ctx, func() bool {
		nodes, err := r.prometheus.Query(ctx, "count_over_time(tenantry_ready[1m]) > 1")
		return err == nil && len(nodes) == r.Nodes
	}) < 0 {
		return fmt.Errorf("prometheus did not scrape all nodes within %v", r.Settle)
	}
	return r.awaitSilence(ctx, calmTime, known...)
}

// awaitSilence waits until no expression of some alerts has been true for a while.
func (r *Run) awaitSilence(ctx context.Context, quiet time.Duration, alerts ...string) error {
	last, loud := r.Log.Now(), ""
	for begin := last; r.Log.Now()-last < quiet; {
		for _, name := range alerts {
			values, err := r.prometheus.Query(ctx, r.alerts[name])
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if len(values) > 0 {
				last, loud = r.Log.Now(), fmt.Sprint(name, " ", values)
			}
		}
		if last-begin > r.Settle || !testbed.Sleep(ctx, queryInterval) {
			return fmt.Errorf("still true without a fault after %v: %s", r.Settle, loud)
		}
	}
	return nil
}

// notice injects a fault until all of its alerts have noticed it.
func (r *Run) notice(ctx context.Context, fault string, alerts []string) error {
	if err := r.awaitSilence(ctx, pauseTime, alerts...); err != nil {
		return err
	}
	faulty, heal := context.WithCancel(ctx)
	defer heal()
	var injecting, waiting errgroup.Group
	for one := range strings.SplitSeq(fault, "+") {
		inject, ok := alertFaults()[one]
		if !ok {
			inject = func(ctx context.Context, r *Run) error {
				return r.nemesis().Inject(ctx, one, faultTime)
			}
		}
		injecting.Go(func() error { return inject(faulty, r) })
	}
	for _, name := range alerts {
		row := r.row(name + ", " + fault)
		waiting.Go(func() error {
			row.Set(trueAfter, r.awaitAlert(ctx, name))
			return nil
		})
	}
	_ = waiting.Wait()
	heal()
	return injecting.Wait()
}

// awaitAlert waits until the expression of an alert is true. It returns the time in seconds, or -1
// if it took too long.
func (r *Run) awaitAlert(ctx context.Context, name string) (took float64) {
	for begin := r.Log.Now(); r.Log.Now()-begin < noticeTimeout; {
		values, err := r.prometheus.Query(ctx, r.alerts[name])
		if err == nil && len(values) > 0 {
			return (r.Log.Now() - begin).Seconds()
		}
		if !testbed.Sleep(ctx, queryInterval) {
			break
		}
	}
	return -1
}

// WasNoticed checks that an alert noticed its fault.
func WasNoticed(_ *Run, row *Row) string {
	if row.Values[trueAfter] < 0 {
		return fmt.Sprintf("the expression was not true within %v", noticeTimeout)
	}
	return ""
}

// alertFaults returns faults that only alerts notice, because answers stay right. Each one lasts
// until ctx ends.
func alertFaults() map[string]func(ctx context.Context, r *Run) error {
	return map[string]func(ctx context.Context, r *Run) error{
		"config-invalid": invalidateConfig, "token-expired": useExpiredToken, "retries": retryStaleYes,
		"certificate-old": func(ctx context.Context, r *Run) error {
			return ageCertificate(ctx, r, 24*time.Hour)
		},
		"certificate-expired": func(ctx context.Context, r *Run) error {
			return ageCertificate(ctx, r, 10*time.Second) // a node loads only a valid one
		},
		"old-version": announceVersion, "missing-version": announceMissingVersion,
		"tenants-limited": limitTenants, "database-silent": silenceDatabase,
		"memory-limited": limitMemory, "origin-busy": occupyOrigin, "silent-change": readClock,
		"log-unread": closeDecisionLog, "cpu-limited": limitCPU,
	}
}

func invalidateConfig(ctx context.Context, r *Run) error {
	n := r.Cluster.Nodes()[0]
	if err := n.Reconfigure("no_such_key: 1\n"); err != nil {
		return err
	}
	<-ctx.Done()
	return n.Reconfigure("")
}

// reloadSecrets changes the secrets of all nodes.
func (r *Run) reloadSecrets(change func(*testbed.Secrets)) error {
	err := r.Cluster.ChangeSecrets(change)
	for _, n := range r.Cluster.Nodes() {
		n.Reload()
	}
	return err
}

// ageCertificate gives the nodes a certificate with little time left.
func ageCertificate(ctx context.Context, r *Run, left time.Duration) error {
	before := r.Cluster.Secrets.Node
	old := nodetest.IssueCertificate(r.Cluster.Secrets.Authorities[0], time.Now().Add(left))
	if err := r.reloadSecrets(func(s *testbed.Secrets) { s.Node = old }); err != nil {
		return err
	}
	<-ctx.Done()
	if err := r.reloadSecrets(func(s *testbed.Secrets) { s.Node = before }); err != nil {
		return err
	}
	// A reload takes a moment. Until then, an expired certificate would fail the next step.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.Settle)
	defer cancel()
	connects := func(n *testbed.Node) bool {
		return r.tryReadAs(ctx, r.Cluster.Secrets.Identity(), n) != disconnected
	}
	if r.awaitNodes(ctx, connects) < 0 {
		return fmt.Errorf("a node still has its old certificate after %v", r.Settle)
	}
	return nil
}

// useExpiredToken calls a node with an expired token, more often than all other clients do.
func useExpiredToken(ctx context.Context, r *Run) error {
	expired := r.Cluster.Secrets.Identity()
	expired.Token = nodetest.NewSecret()
	if err := r.reloadSecrets(func(s *testbed.Secrets) { s.Expired = expired.Token }); err != nil {
		return err
	}
	client := r.Cluster.Secrets.NewClientAs(expired, "")
	defer client.CloseIdleConnections()
	node := tenantryv1connect.NewCacheServiceClient(client, r.Cluster.Nodes()[0].URL)
	for ctx.Err() == nil {
		_, _ = node.Get(ctx, &tenantryv1.GetRequest{Tenant: origin.Tenant(0), Kind: "role", Key: "k0"})
	}
	return r.reloadSecrets(func(s *testbed.Secrets) { s.Expired = "" })
}

// retryStaleYes asks for decisions, and repeats one at once while it is a stale yes. Otherwise the
// short max_stale of this scenario would leave few of them.
func retryStaleYes(ctx context.Context, r *Run) error {
	client := r.Cluster.Secrets.NewClientAs(r.Cluster.Secrets.Identity(), "")
	defer client.CloseIdleConnections()
	node := tenantryv1connect.NewEntitlementServiceClient(client, r.Cluster.Nodes()[0].URL)
	for i := 0; testbed.Sleep(ctx, queryInterval/10); i++ {
		for isStaleYes := true; isStaleYes; {
			res, _ := node.Authorize(ctx, &tenantryv1.AuthorizeRequest{
				Tenant: origin.Tenant(i % r.Tenants), UserId: "k1", Operation: "k1", SkipCredits: true,
				AcceptStale: durationpb.New(library.AcceptStale),
			})
			isStaleYes = res.GetAllowed() && res.GetFreshness().GetState() == tenantryv1.Freshness_STALE
		}
	}
	return nil
}

// announceVersion announces a version far above those of the origin, as if somebody had restored a
// very old backup of it. A node waits max_lag after each event before it believes the origin.
func announceVersion(ctx context.Context, r *Run) error {
	tenant := origin.Tenant(0)
	for version, wait := 1_000_000, time.Second; testbed.Sleep(ctx, wait); version++ {
		wait = r.MaxLag + 2*time.Second
		message := fmt.Sprintf(`{"tenantId":%q,"version":%d,"data":{"operationCode":"k1"}}`, tenant,
			version)
		err := r.Cluster.Publish(ctx, origin.Channel(tenant), message)
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// announceMissingVersion announces versions that the origin never shows, and reads their items. It
// takes several, because the writers may have deleted one, which then has no version.
func announceMissingVersion(ctx context.Context, r *Run) error {
	tenant, client := origin.Tenant(0), r.Cluster.NewClient(new(http.Transport))
	defer client.CloseIdleConnections()
	node := tenantryv1connect.NewCacheServiceClient(client, r.Cluster.Nodes()[0].URL)
	keys := []string{"k0", "k1", "k2"}
	for version := 1900; ctx.Err() == nil; version++ { // those of the origin begin at 1000
		for _, key := range keys {
			message := fmt.Sprintf(`{"version":%d,"data":{"name":%q}}`, version, key)
			err := r.Cluster.Publish(ctx, origin.ChannelOf(tenant, "configs"), message)
			if err != nil && ctx.Err() == nil {
				return err
			}
		}
		for end := r.Log.Now() + 3*r.MaxLag; r.Log.Now() < end && testbed.Sleep(ctx, queryInterval); {
			for _, key := range keys {
				_, _ = node.Get(ctx, &tenantryv1.GetRequest{Tenant: tenant, Kind: "config", Key: key})
			}
		}
	}
	return nil
}

// readClock reads an item that changes without events. It is not part of the history.
func readClock(ctx context.Context, r *Run) error {
	client := r.Cluster.NewClient(new(http.Transport))
	defer client.CloseIdleConnections()
	node := tenantryv1connect.NewCacheServiceClient(client, r.Cluster.Nodes()[0].URL)
	for testbed.Sleep(ctx, queryInterval) {
		// With a maximum age, the read itself finds the change and need not wait for a sample.
		_, _ = node.Get(ctx, &tenantryv1.GetRequest{
			Tenant: origin.Greedy(0), Kind: "config", Key: "clock", MaxAge: durationpb.New(time.Second),
		})
	}
	return nil
}

// limitTenants limits the tenants of a node while clients read more of them.
func limitTenants(ctx context.Context, r *Run) error {
	n, client := r.Cluster.Nodes()[0], r.Cluster.NewClient(new(http.Transport))
	defer client.CloseIdleConnections()
	if err := n.Reconfigure("limits: {active_tenants: 1}\n"); err != nil {
		return err
	}
	for i := 0; testbed.Sleep(ctx, queryInterval); i++ {
		// The origin does not have the tenant.
		_, _ = tenantryv1connect.NewCacheServiceClient(client, n.URL).Get(ctx, &tenantryv1.GetRequest{
			Tenant: fmt.Sprintf("stranger-%d", i), Kind: "role", Key: "k0",
		})
	}
	return n.Reconfigure("")
}

// occupyOrigin lets each tenant wait for its only connection to a slow origin.
func occupyOrigin(ctx context.Context, r *Run) error {
	reconfigure := func(text string) (err error) {
		for _, n := range r.Cluster.Nodes() {
			err = errors.Join(err, n.Reconfigure(text))
		}
		return err
	}
	r.Origin.Set(origin.Fault{Before: 1500 * time.Millisecond, Share: 1})
	defer r.Origin.Set(origin.Fault{})
	if err := reconfigure("limits: {tenant_origin_concurrency: 1}\n"); err != nil {
		return err
	}
	<-ctx.Done()
	return reconfigure("")
}

// limitMemory restarts a node with a memory limit that it exceeds.
func limitMemory(ctx context.Context, r *Run) error { return runWith(ctx, r, "GOMEMLIMIT=32MiB") }

// limitCPU stops a node for most of each 100 ms, as a quota does. That needs no root.
func limitCPU(ctx context.Context, r *Run) error {
	n := r.Cluster.Nodes()[0]
	for testbed.Sleep(ctx, 20*time.Millisecond) {
		n.Stop()
		testbed.Sleep(ctx, 80*time.Millisecond)
		n.Continue()
	}
	return nil
}

// silenceDatabase restarts a node with a table in a database that never answers.
func silenceDatabase(ctx context.Context, r *Run) error {
	silent, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer func() { _ = silent.Close() }()
	return runWith(ctx, r, "TENANTRY_ORIGIN_POSTGRES_URL=postgres://chaos@"+silent.Addr().String(),
		"TENANTRY_KINDS_OVERRIDES={role: {postgres: {tables: {roles: {tenant: changed.org}}}}}")
}

// closeDecisionLog restarts a node with a log of decisions whose reader has exited.
func closeDecisionLog(ctx context.Context, r *Run) error {
	reader, writer, err := os.Pipe()
	if err != nil {
		return err
	}
	_ = reader.Close()
	defer func() { _ = writer.Close() }()
	n := r.Cluster.Nodes()[0]
	n.SetStdout(writer)
	defer n.SetStdout(nil)
	return runWith(ctx, r, "TENANTRY_TELEMETRY_DECISION_LOG=all")
}

// runWith runs a node with more variables until ctx ends.
func runWith(ctx context.Context, r *Run, variables ...string) error {
	n := r.Cluster.Nodes()[0]
	restart := func(environment ...string) error {
		n.Kill()
		n.SetEnvironment(environment...)
		return n.Start(context.WithoutCancel(ctx))
	}
	if err := restart(variables...); err != nil {
		return err
	}
	<-ctx.Done()
	return restart()
}
