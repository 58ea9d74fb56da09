package workload

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const (
	customerPause = 200 * time.Millisecond
	// slowGrant is how long a transaction stays open, so that a peek and a later commit fit into it.
	slowGrant = 80 * time.Millisecond
)

// RunCustomers lets one customer after the other join or pay, and ask at once, until ctx ends. It
// needs PostgreSQL and decisions.confirm_no.
func (r *Readers) RunCustomers(ctx context.Context, seed uint64) {
	d := r.newDecider(history.Connect, rand.New(rand.NewPCG(seed, 1e9)), r.Origin.Entries())
	defer d.close()
	for testbed.Sleep(ctx, customerPause) {
		c := customer{decider: d, tenant: r.Tenant(d.rand), node: d.chooseNode()}
		c.visit(ctx)
		if ctx.Err() == nil { // otherwise, the end of the run has canceled requests
			r.Log.Append(d.reads)
		}
		d.reads = d.reads[:0]
	}
}

// customer asks one node about one user.
type customer struct {
	*decider

	tenant, user string
	node         *testbed.Node
}

// visit removes the user or the balance, creates it again, and asks for a decision.
func (c *customer) visit(ctx context.Context) {
	status, inputs, m := c.newDecision(c.tenant, "")
	c.user = m.GetUserId()
	entry := []int32{status.Entry, inputs.Balance}[c.rand.IntN(2)]
	items := []int{c.Log.Entries[entry].Item}

	db := c.Cluster.Database
	db.Write(ctx, origin.Transaction{Items: items, Deletes: true})
	c.ask(ctx, c.node, true) // the node now has the absence
	before, ok := c.countUnconfirmed(ctx)
	if c.rand.IntN(2) == 0 {
		db.Write(ctx, origin.Transaction{Items: items})
	} else {
		c.grantOutOfOrder(ctx, items)
	}
	if other := c.chooseNode(); other != c.node && c.rand.IntN(2) == 0 {
		c.ask(ctx, other, true) // its proof moves the rows into a round
	}
	q := c.ask(ctx, c.node, false)
	after, stillOK := c.countUnconfirmed(ctx)
	decidedItself := q.By == testbed.Number(c.node.Name)
	q.AfterGrant = ok && stillOK && before == after && decidedItself
}

// grantOutOfOrder commits after a later transaction, and after a no that has seen only that one.
func (c *customer) grantOutOfOrder(ctx context.Context, items []int) {
	db := c.Cluster.Database
	var grant sync.WaitGroup
	defer grant.Wait()
	grant.Go(func() { db.Write(ctx, origin.Transaction{Items: items, Hold: slowGrant}) })
	testbed.Sleep(ctx, slowGrant/4)
	db.Write(ctx, origin.Transaction{Before: origin.Ballast(2)})
	c.ask(ctx, c.node, false)
}

// ask asks for a decision. The result is valid until the next call.
func (c *customer) ask(ctx context.Context, node *testbed.Node, current bool) *history.Read {
	sent := c.Log.Now()
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	c.current = current
	c.decide(ctx, node, c.tenant, c.user)
	q := &c.reads[len(c.reads)-1]
	q.Sent = sent
	q.Node = uint8(node.Number)
	return q
}

// unconfirmedNoes counts the noes that a process could not confirm. Its answers do not tell.
type unconfirmedNoes struct{ started, count float64 }

func (c *customer) countUnconfirmed(ctx context.Context) (_ unconfirmedNoes, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	m, err := c.node.Metrics(ctx)
	return unconfirmedNoes{
		started: m["process_start_time_seconds"],
		count:   m[`tenantry_confirm_no_total{outcome="unconfirmed"}`],
	}, err == nil
}
