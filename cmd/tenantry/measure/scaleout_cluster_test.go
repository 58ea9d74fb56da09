package measure

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// scaleCluster is one cluster of BenchmarkScaleOut, with an origin and a bus of its own.
type scaleCluster struct {
	*scaleOrigin

	b         *testing.B
	name      string // its size, and "on" or "off" for the hot cache
	hasCopies bool
	owners    int // of each tenant
	nodes     nodetest.Cluster
	next      func() scaleQuestion
	commit    commitFunc
	verify    verifyFunc
	bulk      protocol               // loads and warms the tenants
	usage     map[string]*scaleUsage // by the way of a burst

	failed, notFresh atomic.Int64 // calls without an answer, and with one that is not fresh
}

// verifyFunc compares an answer with the origin. sent is the time of the question.
type verifyFunc func(q scaleQuestion, a *scaleAnswer, sent time.Time) error

// newScaleCluster returns a cluster without nodes, and the variables for them.
func newScaleCluster(b *testing.B, p population, size int,
	hasCopies bool) (c *scaleCluster, env []string) {
	c = &scaleCluster{
		scaleOrigin: newScaleOrigin(p), b: b, name: fmt.Sprint(size, "-on"),
		hasCopies: hasCopies, owners: 2, usage: make(map[string]*scaleUsage),
	}
	env = []string{"GOMAXPROCS=1"}
	if !hasCopies {
		c.name = fmt.Sprint(size, "-off")
		env = append(env, "TENANTRY_LIMITS_HOT_BYTES=0")
	}
	return c, env
}

// startScaleCluster takes a protection only for a load with a preset.
func startScaleCluster(b *testing.B, l *scaleLoad, size int, hasCopies bool,
	protection *nodetest.Protection) *scaleCluster {
	c, env := newScaleCluster(b, l.population, size, hasCopies)
	c.next = l.questions()
	c.verify = c.verifyDecision
	c.bulk = overRedis()
	bus := redistest.Start(b)
	if l.preset == "" {
		var d *nodetest.Database
		d, c.commit = c.startDatabase(b)
		d.Redis = bus
		d.Env = append(d.Env, env...)
		c.nodes = d.StartNodes(size)
		return c
	}
	c.commit = c.publishing(bus.Client())
	if l.preset == "crm" {
		c.commit = c.debitSilently
	}
	c.nodes = nodetest.Rig{
		Redis: bus, Origin: nodetest.StartOrigin(b, c.scaleOrigin), Env: env, Protection: protection,
		Config: fmt.Sprintf("kinds: {preset: %s}\n%s", l.preset, l.config),
	}.StartCluster(b, size)
	return c
}

// activate asks once for each tenant, and waits until its owners have loaded all.
func (c *scaleCluster) activate() {
	questions := make([]scaleQuestion, c.tenants)
	for tenant := range questions {
		questions[tenant].tenant = tenant
	}
	c.askAll(c.nodes[0], questions, 10)
	nodetest.Until(c.b, "all tenants are live", func() bool {
		return c.metric("tenantry_active_tenants") == float64(c.owners*c.tenants) &&
			c.metric("tenantry_loading_tenants") == 0
	})
}

// activateClusters activates the tenants of each cluster, and waits until the nodes are at rest.
func activateClusters(clusters []*scaleCluster) {
	for _, c := range clusters {
		c.activate()
	}
	if testsize.IsLarge() { // nodes read the lists of a new tenant once more
		<-time.After(config.Default().Origin.MaxLag + 3*time.Second)
	}
}

func (c *scaleCluster) metric(name string) (sum float64) {
	for _, n := range c.nodes {
		sum += n.MetricOrZero(name)
	}
	return sum
}

// burst describes some load. It ends after the time, or else after the answers.
type burst struct {
	protocol

	atOneNode bool
	time      time.Duration
	answers   int
	// With changeEvery, the origin changes the item of one in that many answers.
	changeEvery int64
	// leadIn is the time of the same load before a measurement.
	leadIn time.Duration
}

// way names the protocol, and the nodes that get the callers.
func (b *burst) way() string {
	if b.atOneNode {
		return b.name + "-one"
	}
	return b.name + "-all"
}

// dial opens the connections of a burst. If all nodes get callers, each gets an eighth of them.
func (c *scaleCluster) dial(load *burst) (conns []*connection) {
	nodes, each := c.nodes, max(load.callers/8, 2)
	if load.atOneNode {
		nodes, each = nodes[:1], load.callers
	}
	for range each {
		for _, n := range nodes {
			conns = append(conns, load.dial(c.b, n))
		}
	}
	return conns
}

// tally is the outcome of a burst.
type tally struct {
	answers  int
	received int // bytes
	slowest  time.Duration
}

// run sends a burst as fast as the nodes answer, and verifies each answer. Each node gets the same
// number of questions, as it would behind a balancer.
func (c *scaleCluster) run(load *burst, conns []*connection) (sum tally) {
	changes := make(chan scaleQuestion, 64)
	var committing errgroup.Group
	committing.Go(func() error { return c.commitChanges(changes) })

	var mu sync.Mutex
	var callers errgroup.Group
	turns := newTurns(len(conns), load)
	for _, conn := range conns {
		callers.Go(func() error {
			own, err := c.call(conn, load, turns, changes)
			mu.Lock()
			defer mu.Unlock()
			sum.answers += own.answers
			sum.received += own.received
			sum.slowest = max(sum.slowest, own.slowest)
			return err
		})
	}
	err := callers.Wait()
	close(changes)
	if err == nil {
		err = committing.Wait()
	}
	if err != nil {
		c.b.Fatalf("%s over %s: %v", c.name, load.name, err)
	}
	return sum
}

// turns gives all callers the same number of calls. After the time of a burst, that is the number
// of the fastest one.
type turns struct {
	end     time.Time
	most    atomic.Int64
	answers atomic.Int64 // of all callers, in a burst with changes
}

func newTurns(callers int, load *burst) *turns {
	t := &turns{end: time.Now().Add(load.time)}
	t.most.Store(int64(load.answers / load.depth / callers))
	return t
}

// allows reports whether a caller makes the call with the given number.
func (t *turns) allows(call int64) bool {
	if call <= t.most.Load() {
		return true
	}
	if time.Now().After(t.end) {
		return false
	}
	t.most.CompareAndSwap(call-1, call)
	return true
}

func (c *scaleCluster) call(conn *connection, load *burst, turns *turns,
	changes chan<- scaleQuestion) (t tally, _ error) {
	questions, answers := make([]scaleQuestion, load.depth), make([]scaleAnswer, load.depth)
	conn.received = 0
	for call := int64(1); turns.allows(call); call++ {
		for i := range questions {
			questions[i] = c.next()
		}
		sent := time.Now()
		if err := conn.ask(questions, answers); err != nil {
			return t, err
		}
		t.slowest = max(t.slowest, time.Since(sent))
		for i, q := range questions {
			if err := c.check(q, &answers[i], sent); err != nil {
				return t, err
			}
			t.answers++
			if load.changeEvery == 0 {
				continue
			}
			number := turns.answers.Add(1)
			if number%load.changeEvery == 0 {
				changes <- q
			}
		}
	}
	t.received = conn.received
	return t, nil
}

// check counts a failure of the node, and verifies any other answer.
func (c *scaleCluster) check(q scaleQuestion, a *scaleAnswer, sent time.Time) error {
	if a.failure != "" {
		if c.failed.Add(1) == 1 {
			fmt.Printf("progress: the first failure of %s is %q\n", c.name, a.failure)
		}
		return nil
	}
	if !a.isFresh {
		c.notFresh.Add(1)
	}
	return c.verify(q, a, sent)
}

// verifyDecision is the [verifyFunc] for decisions. A balance may lack the latest debits.
func (c *scaleCluster) verifyDecision(q scaleQuestion, a *scaleAnswer, _ time.Time) error {
	_, debits := c.payer(q)
	isCostRight := a.cost == q.cost() || !a.isAllowed
	isBalanceRight := a.balance == -1 ||
		(a.balance <= scaleCredits && a.balance >= scaleCredits-int(debits.Load()))
	if a.isAllowed != q.isAllowed() || !isCostRight || !isBalanceRight {
		return fmt.Errorf("the answer to %+v is %+v, after %d debits", q, *a, debits.Load())
	}
	return nil
}

// commitChanges commits the changes in their order, until the channel is closed.
func (c *scaleCluster) commitChanges(changes <-chan scaleQuestion) (err error) {
	for first := range changes {
		asked := []scaleQuestion{first}
		for range len(changes) {
			asked = append(asked, <-changes)
		}
		if err == nil {
			err = c.commit(c.b.Context(), asked)
		}
	}
	return err
}

// scaleUsage is the work of a cluster during some bursts. One is too short to find the busiest
// node, because a garbage collection would decide it.
type scaleUsage struct {
	answers, forwards, bytes float64
	hotReads                 float64   // entries from the hot cache
	micros                   []float64 // the CPU time of each node
}

// measure runs a burst over open connections, and adds its work.
func (c *scaleCluster) measure(load *burst) {
	sum := c.usage[load.way()]
	if sum == nil {
		sum = &scaleUsage{micros: make([]float64, len(c.nodes))}
		c.usage[load.way()] = sum
	}
	conns := c.dial(load)
	defer closeAll(conns)
	leadIn := *load
	leadIn.time = load.leadIn
	leadIn.answers = len(conns) * load.depth
	c.run(&leadIn, conns)

	sum.hotReads -= c.metric("tenantry_hot_reads_total")
	sum.forwards -= c.metric("tenantry_forwards_total")
	sum.bytes -= c.written()
	before := c.cpuOfEach()
	t := c.run(load, conns)
	for i, after := range c.cpuOfEach() {
		sum.micros[i] += (after - before[i]).Seconds() * 1e6
	}
	sum.bytes += c.written() - float64(t.received)
	sum.forwards += c.metric("tenantry_forwards_total")
	sum.hotReads += c.metric("tenantry_hot_reads_total")
	sum.answers += float64(t.answers)
}

func (u *scaleUsage) microsOfAll() (sum float64) {
	for _, micros := range u.micros {
		sum += micros
	}
	return sum
}

// capacity returns the answers that a cluster could give in a microsecond. Under an even load, all
// nodes count as equally busy. Otherwise the busiest one sets the limit.
func (u *scaleUsage) capacity(isEven bool) float64 {
	if isEven {
		return u.answers * float64(len(u.micros)) / u.microsOfAll()
	}
	return u.answers / slices.Max(u.micros)
}

// warm asks each node the questions, until at most 1 % are forwarded or nothing improves. A node
// at its limit gets as many questions within seconds, and the nodes here share two cores.
func (c *scaleCluster) warm(questions []scaleQuestion) {
	for range 4 { // for the heat of a tenant, its users, their roles, and a check
		before := c.metric("tenantry_forwards_total")
		for _, n := range c.nodes {
			c.askAll(n, questions, 250)
		}
		forwards := c.metric("tenantry_forwards_total") - before
		if forwards <= float64(len(c.nodes)*len(questions))/100 {
			return
		}
	}
}

// askAll asks a node some questions in pipelines, and verifies the answers.
func (c *scaleCluster) askAll(n *nodetest.Process, questions []scaleQuestion, depth int) {
	conn := c.bulk.dial(c.b, n)
	defer conn.Close()
	answers := make([]scaleAnswer, depth)
	for some := range slices.Chunk(questions, depth) {
		sent := time.Now()
		err := conn.ask(some, answers)
		for i := 0; i < len(some) && err == nil; i++ {
			err = c.check(some[i], &answers[i], sent)
		}
		if err != nil {
			c.b.Fatal(err)
		}
	}
}

func closeAll(conns []*connection) {
	for _, conn := range conns {
		_ = conn.Close()
	}
}

func (c *scaleCluster) cpuOfEach() (all []time.Duration) {
	for _, n := range c.nodes {
		all = append(all, n.CPU())
	}
	return all
}

// written returns the bytes that the nodes have written to their connections.
func (c *scaleCluster) written() (bytes float64) {
	for _, n := range c.nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Pid))
		if err != nil {
			c.b.Fatal(err)
		}
		bytes += n.Number(string(text), "wchar:")
	}
	return bytes
}
