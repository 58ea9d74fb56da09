package engine

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/nemesis"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// Step is a step of a scenario. Its row counts the reads until the next step begins.
type Step struct {
	// Name is the name of the row. The report leaves out rows without a name.
	Name string
	// Node is the number of the affected node, from 1; 0 without one.
	Node int
	// Moves means that tenants move. The step counts as a fault, and lasts until every channel has
	// its subscribers for the time Settings.Quiet.
	Moves bool
	// Heals means that the cluster must be healthy before the next step. The last step always does.
	Heals bool
	Do    func(ctx context.Context, r *Run, row *Row) error
}

// play performs the steps.
func (r *Run) play(ctx context.Context) error {
	if r.hasHotTenants() {
		r.awaitHotTenants(ctx)
	}
	if r.judgesLoad() { // a short run would have no sample before its first fault
		r.await(ctx, func() bool { return len(r.samples.loads()) > 0 })
	}
	if err := r.measure(ctx, newRow("")); err != nil && ctx.Err() == nil {
		return err
	}
	steps := r.scenario.Steps(r)
	for i, step := range steps {
		row := newRow(step.Name)
		row.Begin = r.Log.Now()
		if step.Node > 0 {
			row.Node = r.Cluster.Nodes()[(step.Node-1)%r.Nodes]
		}
		r.rows = append(r.rows, row)
		perform := step.Do
		if step.Moves {
			perform = step.move
		}
		err := perform(ctx, r, row)
		if row.End == 0 {
			row.End = r.Log.Now()
		}
		if err == nil {
			err = r.measure(ctx, row)
		}
		if err == nil && r.Heal > 0 && (step.Heals || i == len(steps)-1) {
			r.awaitHealing(ctx, step.Name)
		}
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the run ended early, which causes errors
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step.Name, err)
		}
	}
	return nil
}

// move performs a step that moves tenants.
func (s *Step) move(ctx context.Context, r *Run, row *Row) error {
	defer r.watchSubscribers(ctx, row)()
	f := history.Fault{Type: s.Name, Loses: true}
	if row.Node != nil {
		f.Node = row.Node.Name
	}
	end := r.Log.Begin(f)
	err := s.Do(ctx, r, row)
	end()
	if row.End = r.Log.Now(); err != nil {
		return err
	}
	return r.settle(ctx, row)
}

const (
	replicas       = testbed.DefaultReplicas
	settleInterval = 200 * time.Millisecond
)

// settle waits until every channel has had its subscribers for the quiet time.
func (r *Run) settle(ctx context.Context, row *Row) error {
	row.settled = row.End
	for {
		wrong, err := r.wrongChannels(ctx)
		if err != nil {
			return err
		}
		now := r.Log.Now()
		if wrong > 0 {
			row.settled = now
		}
		row.Set("wrong channels", float64(wrong))
		row.Set("settled s", (row.settled - row.End).Seconds())
		if now-row.settled >= r.Quiet || now-row.End > r.Settle+r.Quiet {
			return nil
		}
		if !testbed.Sleep(ctx, settleInterval) {
			return ctx.Err()
		}
	}
}

// wrongChannels returns the number of channels with too many or too few subscribers.
func (r *Run) wrongChannels(ctx context.Context) (wrong int, err error) {
	want := int64(min(replicas, len(r.Cluster.Running())))
	channels := origin.Channels(r.Tenants)
	if r.OriginType == testbed.Postgres { // a tenant has only one
		channels = r.tenantChannels()
	}
	got, err := r.Cluster.Subscribers(ctx, channels)
	for _, n := range got {
		if n != want {
			wrong++
		}
	}
	return wrong, err
}

// tenantChannels returns one channel of each tenant.
func (r *Run) tenantChannels() []string {
	all := make([]string, r.Tenants)
	for t := range all {
		all[t] = origin.Channel(origin.Tenant(t))
		if r.OriginType == testbed.Postgres {
			all[t] = origin.ChannelOf(origin.Tenant(t), origin.RowsTopic)
		}
	}
	return all
}

const (
	warmTimeout   = time.Minute
	warmPerTenant = 30 * time.Millisecond
)

// warmUp activates all tenants on their owners, and waits until the nodes have loaded them.
func (r *Run) warmUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, warmTimeout+time.Duration(r.Tenants)*warmPerTenant)
	defer cancel()
	for last := -1; ; {
		if err := r.readAll(ctx, false); err != nil {
			return err
		}
		wrong, err := r.wrongChannels(ctx)
		if err != nil {
			return err
		}
		lists, _, _ := r.Origin.Requests(0, r.Log.Now())
		if wrong == 0 && lists == last && lists >= r.CriticalLists() {
			break
		}
		if wrong == 0 && r.OriginType == testbed.Postgres { // it does not count its lists
			break
		}
		if last = lists; !testbed.Sleep(ctx, time.Second) {
			return fmt.Errorf("the tenants are not active in time: %d channels lack subscribers", wrong)
		}
	}
	if r.scenario.Fill {
		return r.readAll(ctx, true)
	}
	return nil
}

// CriticalLists returns the number of lists that the nodes keep: one for each critical kind of
// each tenant.
func (r *Run) CriticalLists() (n int) {
	for _, k := range origin.Kinds(r.TTL, r.MaxStale, r.LiveBalances && !r.EventBalances) {
		if k.Critical {
			n += r.Tenants
		}
	}
	return n
}

// readAll reads one entry, or every entry, of each tenant.
func (r *Run) readAll(ctx context.Context, every bool) error {
	const concurrency = 16
	client := r.Cluster.NewClient(&http.Transport{MaxIdleConnsPerHost: concurrency})
	defer client.CloseIdleConnections()
	entries, nodes := r.Origin.Entries(), r.Cluster.Running()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrency)
	for t := range r.Tenants {
		m := &tenantryv1.BatchGetRequest{Tenant: origin.Tenant(t)}
		for _, e := range entries[m.GetTenant()] {
			entry := r.Log.Entries[e]
			m.Items = append(m.Items, &tenantryv1.BatchGetItem{
				Kind: r.Log.Kinds[entry.Kind].Name, Key: entry.Key,
			})
			if !every {
				break
			}
		}
		g.Go(func() error {
			url := nodes[t%len(nodes)].URL
			_, err := tenantryv1connect.NewCacheServiceClient(client, url).BatchGet(ctx, m)
			return err
		})
	}
	return g.Wait()
}

// Wait returns a step that changes nothing.
func Wait(name string, d time.Duration) Step {
	return Step{Name: name, Do: func(ctx context.Context, _ *Run, _ *Row) error {
		testbed.Sleep(ctx, d)
		return nil
	}}
}

// Add returns a step in which a node joins.
func Add() Step {
	return Step{Name: "add", Moves: true, Do: func(ctx context.Context, r *Run, row *Row) (err error) {
		row.Node, err = r.Cluster.AddNode(ctx)
		return err
	}}
}

// Kill returns a step that kills a node.
func Kill(node int) Step {
	return Step{Name: "kill", Node: node, Moves: true,
		Do: func(_ context.Context, _ *Run, row *Row) error { row.Node.Kill(); return nil }}
}

// Freeze returns a step that stops a node for the time Settings.Hold.
func Freeze(node int) Step {
	return Step{Name: "freeze", Node: node, Moves: true,
		Do: func(ctx context.Context, r *Run, row *Row) error {
			row.Node.Stop()
			testbed.Sleep(ctx, r.Hold)
			row.Node.Continue()
			return nil
		}}
}

// Drain returns a step that drains a node.
func Drain(node int) Step {
	return Step{Name: "drain", Node: node, Moves: true,
		Do: func(ctx context.Context, r *Run, row *Row) error { return r.drain(ctx, row.Node, row) }}
}

// Restart returns a step that drains each node and starts it again as the given binary.
func Restart(name, binary string) Step {
	return Step{Name: name, Moves: true, Do: func(ctx context.Context, r *Run, row *Row) error {
		for _, n := range r.Cluster.Running() {
			if err := r.restart(ctx, n, binary, row); err != nil {
				return err
			}
		}
		return nil
	}}
}

func (r *Run) restart(ctx context.Context, n *testbed.Node, binary string, row *Row) error {
	if err := r.drain(ctx, n, row); err != nil {
		return err
	}
	n.Use(binary)
	if err := n.Start(ctx); err != nil {
		return err
	}
	return r.Cluster.AwaitWholeRing(ctx)
}

// drain drains a node and keeps its last metrics. The row gets the longest time until a node had
// no tenants.
func (r *Run) drain(ctx context.Context, n *testbed.Node, row *Row) error {
	ended, begin := make(chan error, 1), r.Log.Now()
	go func() { ended <- n.Drain(ctx) }()
	for {
		select {
		case err := <-ended:
			return err
		case <-time.After(settleInterval):
			if r.metrics.last[n.Name]["tenantry_active_tenants"] > 0 {
				row.Set("emptied s", max(row.Values["emptied s"], (r.Log.Now()-begin).Seconds()))
			}
			if m, err := n.Metrics(ctx); err == nil { // else it has ended
				r.metrics.add(n.Name, m)
			}
		}
	}
}

// Faults returns a step that injects random faults for the time Settings.For.
func Faults() Step {
	return Step{Do: func(ctx context.Context, r *Run, _ *Row) error {
		if r.OnlyPromise && r.Copies > 0 { // the machine may be too slow for any fixed time
			r.awaitCopies(ctx)
		}
		ctx, cancel := context.WithTimeout(ctx, cmp.Or(r.For, history.Never))
		defer cancel()
		for _, name := range []string{noFault, laterAfterFault, soonAfterFault} {
			r.row(name)
		}
		if r.Calm {
			<-ctx.Done()
			return nil
		}
		n := r.nemesis()
		n.Faults = r.chosenFaults()
		if r.OriginType == testbed.Postgres {
			n.AwaitRecovery = func(ctx context.Context) {
				r.awaitProofs(ctx, len(r.Cluster.Running()), r.Cluster.Ring)
			}
		}
		// A run that is long enough must inject every fault.
		if r.For >= time.Duration(len(n.Faults))*(r.Hold+r.Quiet) {
			for _, name := range n.Faults {
				r.row(name).Set("times", 0)
			}
		}
		err := n.Run(ctx, r.Seed)
		for _, f := range r.Log.Faults() {
			if !f.Nested {
				r.row(f.Type).Values["times"]++
			}
		}
		return err
	}}
}

// chosenFaults returns the names of the faults that [Faults] injects.
func (r *Run) chosenFaults() []string {
	if len(r.Faults) == 0 {
		return slices.Concat(nemesis.Defaults(&r.Config), r.MoreFaults)
	}
	return slices.Concat(r.Faults, r.MoreFaults)
}

func (r *Run) nemesis() *nemesis.Nemesis {
	return &nemesis.Nemesis{
		Cluster: r.Cluster, Config: &r.Config, Origin: r.Origin, Log: r.Log, Faults: r.Faults,
		Hold: r.Hold, Quiet: r.Quiet, Overlap: r.Overlap, Once: r.For == 0,
	}
}

// Wake returns a step that stops the only node for the time Settings.Hold. Right after it
// continues, new readers send 400 requests within a second.
func Wake() Step {
	return Step{Do: func(ctx context.Context, r *Run, row *Row) error {
		node, end := r.Cluster.Nodes()[0], r.Log.Begin(history.Fault{Type: "node-stop", Loses: true})
		node.Stop()
		testbed.Sleep(ctx, r.Hold)
		row.End = r.Log.Now()
		node.Continue()
		end()
		// Cancel instead of a deadline: the node would see a deadline, and answer early.
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		timer := time.AfterFunc(time.Second, cancel)
		defer timer.Stop()
		r.readers(400).Run(ctx, r.Seed+uint64(row.End))
		return nil
	}}
}

// Woken counts the reads that ended within a second after a node continued, in one row for reads
// that were waiting and one for new reads.
func Woken(r *Run, q *history.Read) *Row {
	step := r.stepOf(q)
	if step == nil || q.Done < step.End || q.Done > step.End+time.Second {
		return nil
	}
	if q.Sent < step.End {
		return r.row("sent before the node woke")
	}
	return r.row("sent after the node woke")
}

// Split returns a step that splits the cluster into halves for the time Settings.Hold, and one that
// heals it. The rows get the time until there were two rings, and one again; -1 if it took too
// long.
func Split() []Step {
	return []Step{
		{Name: "split", Do: func(ctx context.Context, r *Run, row *Row) error {
			defer r.Log.Begin(history.Fault{Type: "split"})()
			r.Cluster.Split(r.half(1))
			row.Set("rings after s", r.await(ctx, func() bool {
				return testbed.SameRing(ctx, r.half(0)) && testbed.SameRing(ctx, r.half(1)) &&
					!testbed.SameRing(ctx, r.Cluster.Nodes())
			}))
			testbed.Sleep(ctx, r.Hold-(r.Log.Now()-row.Begin))
			row.End = r.Log.Now()
			r.Cluster.Heal(r.half(1))
			return nil
		}},
		{Name: "heal", Do: func(ctx context.Context, r *Run, row *Row) error {
			row.Set("rings after s", r.await(ctx, func() bool {
				return testbed.SameRing(ctx, r.Cluster.Nodes())
			}))
			testbed.Sleep(ctx, r.Quiet)
			return nil
		}},
	}
}

// half returns every other node.
func (r *Run) half(number int) (nodes []*testbed.Node) {
	for _, n := range r.Cluster.Nodes() {
		if n.Number%2 == number {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// Halves counts the reads during a split by the half that got them.
func Halves(r *Run, q *history.Read) *Row {
	step := r.stepOf(q)
	if step != nil && step.Name == "split" && q.Sent > step.Begin && q.Done < step.End {
		return r.row([]string{"first half", "second half"}[q.Node%2])
	}
	return step
}

// await waits until a condition holds, and returns the time in seconds; -1 if it took longer than
// Settings.Settle.
func (r *Run) await(ctx context.Context, holds func() bool) float64 {
	begin := r.Log.Now()
	for !holds() {
		if r.Log.Now()-begin > r.Settle || !testbed.Sleep(ctx, settleInterval) {
			return -1
		}
	}
	return (r.Log.Now() - begin).Seconds()
}
