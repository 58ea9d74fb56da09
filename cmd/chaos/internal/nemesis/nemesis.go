package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Nemesis injects faults into a cluster.
type Nemesis struct {
	Cluster *testbed.Cluster
	Config  *testbed.Config
	Origin  *origin.Origin
	Log     *history.Log
	// Faults are the names of the faults to inject.
	Faults []string
	// Hold is the average duration of a fault, Quiet the time between two.
	Hold, Quiet time.Duration
	// Overlap injects faults into nodes, Redis, the origin, and the links at the same time.
	Overlap bool
	// Once ends the run when each fault was injected once.
	Once bool
	// AwaitRecovery is called after each quiet time, unless faults overlap. It may be nil.
	AwaitRecovery func(context.Context)
}

// part is a part of the cluster. Overlapping faults affect different parts.
type part int

const (
	partNodes part = iota
	partBus
	partOrigin
	partStorage // behind the origin
	partPeers   // the links between nodes
	partTables  // in PostgreSQL, where faults excuse no failed read
	parts
)

// fault is a type of fault.
type fault struct {
	name string
	part part
	// one limits the fault to one node of a cluster.
	one bool
	// loses means that events may be lost or late.
	loses bool
	// inject begins the fault and returns the function that ends it, or nil if it has ended.
	inject func(ctx context.Context, i *injection) (undo func() error, err error)
}

// injection is one occurrence of a fault.
type injection struct {
	*Nemesis
	rand *rand.Rand
	// hold is the duration of the fault, after the time until the next one may follow.
	hold, after time.Duration
	// nodes are the affected nodes.
	nodes []*testbed.Node
	// conns and direction limit faults of the links to Redis, and of the calls between nodes.
	conns     proxy.ConnType
	direction testbed.Direction
}

// Names returns the names of the faults that a cluster can have.
func Names(c *testbed.Config) []string { return namesOf(faults(c)) }

// Defaults returns the faults of a run that names none. A bus of several servers gets only its own
// faults, and a single server gets all that keep the kinds. PostgreSQL gets its own, with a few of
// its links. Replicas also restart, and lose the database one by one.
func Defaults(c *testbed.Config) (names []string) {
	isPostgres := c.OriginType == testbed.Postgres
	switch {
	case c.Redis == testbed.NoRedis:
		names = append(namesOf(graceFaults(c)), "origin-freeze")
		if c.Nodes > 1 {
			names = append(names, "origin-cut-one", "origin-freeze-one", "node-restart")
		}
	case c.Redis != testbed.Standalone:
		names = namesOf(serverFaults(c.Redis))
	case isPostgres:
		names = append(namesOf(graceFaults(c)), "redis-restart", "bus-deaf", "origin-freeze")
	default:
		names = slices.DeleteFunc(Names(c), ChangesKinds)
	}
	if isPostgres {
		names = append(namesOf(postgresFaults()), names...)
	}
	return names
}

func namesOf(faults []fault) (names []string) {
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}

// Check returns an error if a fault is not among the known ones.
func Check(faults, known []string) error {
	for _, name := range faults {
		if !slices.Contains(known, name) {
			return fmt.Errorf("unknown fault %q, want one of %s", name, strings.Join(known, ", "))
		}
	}
	return nil
}

// Run injects faults until ctx ends. An error means that the cluster is unusable.
func (n *Nemesis) Run(ctx context.Context, seed uint64) error {
	all := slices.DeleteFunc(faults(n.Config), func(f fault) bool {
		return !slices.Contains(n.Faults, f.name)
	})
	if !n.Overlap {
		return n.loop(ctx, all, rand.New(rand.NewPCG(seed, 2)))
	}
	g, ctx := errgroup.WithContext(ctx)
	for p := range parts {
		some := slices.DeleteFunc(slices.Clone(all), func(f fault) bool { return f.part != p })
		g.Go(func() error { return n.loop(ctx, some, rand.New(rand.NewPCG(seed, 3+uint64(p)))) })
	}
	return g.Wait()
}

// loop injects all of the faults in random order, again and again.
func (n *Nemesis) loop(ctx context.Context, all []fault, random *rand.Rand) error {
	for len(all) > 0 {
		for _, k := range random.Perm(len(all)) {
			if !n.rest(ctx, n.Quiet) {
				return nil
			}
			hold := n.Hold/2 + time.Duration(random.Int64N(int64(n.Hold)))
			i := &injection{
				Nemesis: n, rand: random, hold: hold, conns: proxy.ConnType(random.IntN(3)),
				direction: testbed.Direction(random.IntN(3)),
			}
			if err := i.run(ctx, &all[k]); err != nil {
				return err
			}
		}
		if n.Once {
			n.rest(ctx, max(n.Quiet, 2*n.Config.Bound)) // a lost event shows after the bound
			break
		}
	}
	return nil
}

// rest waits for a quiet time, and then for the recovery. It returns false if ctx has ended.
func (n *Nemesis) rest(ctx context.Context, quiet time.Duration) bool {
	testbed.Sleep(ctx, quiet)
	if n.AwaitRecovery != nil && !n.Overlap {
		n.AwaitRecovery(ctx)
	}
	return ctx.Err() == nil
}

// Inject injects one fault for a given time.
func (n *Nemesis) Inject(ctx context.Context, name string, hold time.Duration) error {
	all := faults(n.Config)
	k := slices.IndexFunc(all, func(f fault) bool { return f.name == name })
	return (&injection{Nemesis: n, rand: rand.New(rand.NewPCG(0, 0)), hold: hold}).run(ctx, &all[k])
}

func (i *injection) run(ctx context.Context, f *fault) error {
	affected := ""
	i.nodes = i.Cluster.Nodes()
	if running := i.Cluster.Running(); f.one && len(i.nodes) > 1 && len(running) > 0 {
		i.nodes = []*testbed.Node{running[i.rand.IntN(len(running))]}
		affected = i.nodes[0].Name
	}
	defer i.Log.Begin(history.Fault{
		Type: f.name, Node: affected, Loses: f.loses,
		Origin: f.part == partOrigin, Late: f.part == partStorage,
		Peers: f.part == partPeers || f.part == partNodes,
	})()
	if err := i.perform(ctx, f.inject); err != nil {
		return fmt.Errorf("%s: %w", f.name, err)
	}
	return nil
}

// perform begins a fault, holds it, and ends it.
func (i *injection) perform(ctx context.Context, begin inject) error {
	undo, err := begin(ctx, i)
	if err == nil && undo != nil {
		testbed.Sleep(ctx, i.hold)
		err = undo()
		testbed.Sleep(ctx, i.after)
	}
	return err
}

// fork returns a copy for another goroutine.
func (i *injection) fork() *injection {
	other := *i
	other.rand = rand.New(rand.NewPCG(i.rand.Uint64(), 0))
	return &other
}

func (i *injection) upTo(most time.Duration) time.Duration {
	return time.Duration(i.rand.Int64N(int64(most) + 1))
}

// repeat repeats an action for the duration of the fault, with random pauses.
func (i *injection) repeat(ctx context.Context, pause time.Duration, do func() error) error {
	for until := i.Log.Now() + i.hold; ; {
		if err := testbed.Retry(ctx, do); err != nil {
			return err
		}
		if !testbed.Sleep(ctx, i.upTo(pause)) || i.Log.Now() >= until {
			return nil
		}
	}
}
