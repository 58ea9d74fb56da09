package overload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// Config describes a bed.
type Config struct {
	testbed.Config

	// Tenants is the number of tenants. Each has Items users, roles, costs, and balances.
	Tenants, Items int
	// SpareTenants follow them at the origin, and are in no [Bed.Question].
	SpareTenants int
}

// Bed is a running cluster with its origin. No item changes.
type Bed struct {
	*testbed.Cluster

	Config  Config
	Log     *history.Log
	Origin  *origin.Origin
	sockets sockets
}

// operation is the operation of all decisions.
const operation = "k0"

const gatewaySection = `gateway:
  proxy: nginx
  tenant_header: X-Tenant-Id
  user_header: X-User
  routes: [{route: GET /orders, operation: ` + operation + `}]
`

// Start starts nodes that have no tenant yet.
func Start(ctx context.Context, cfg Config) (_ *Bed, err error) {
	for _, path := range []*string{&cfg.Binary, &cfg.Dir} { // nodes run in the folder Dir
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	cfg.RESP = true
	cfg.Options += gatewaySection
	if cfg.OriginType == testbed.Postgres {
		cfg.MaxOutage = time.Hour // it must end with the proof
	}
	b := &Bed{Config: cfg, Log: history.NewLog(origin.Kinds(time.Hour, 5*time.Minute, true))}
	b.Origin = origin.New(b.Log, cfg.Tenants+cfg.SpareTenants, cfg.Items, 0)
	if err := b.sockets.reserve(); err != nil {
		return nil, err
	}
	b.Cluster, err = testbed.New(ctx, cfg.Config, b.Log, b.Origin)
	if err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// Question is a request for a decision.
type Question struct{ Tenant, User string }

// Question returns the n-th question of a cycle through all tenants and their users.
func (b *Bed) Question(n int) Question {
	return Question{
		Tenant: origin.Tenant(n % b.Config.Tenants),
		User:   "k" + strconv.Itoa(n/b.Config.Tenants%b.Config.Items),
	}
}

// Warm returns when each node has answered each question, so that the owners have all in memory.
func (b *Bed) Warm(ctx context.Context) error {
	const callersPerNode = 4
	g, ctx := errgroup.WithContext(ctx)
	for _, node := range b.Running() {
		c := HTTP1().open(b, node, patience)
		defer c.close()
		for first := range callersPerNode {
			g.Go(func() error {
				for n := first; n < b.Config.Tenants*b.Config.Items; n += callersPerNode {
					err := insist(ctx, func(ctx context.Context) error { return c.decide(ctx, b.Question(n)) })
					if err != nil {
						return fmt.Errorf("warm %s: %w", node.Name, err)
					}
				}
				return nil
			})
		}
	}
	return g.Wait()
}

// PeakMemory returns the most memory that the process of a running node has had, in MiB.
func (b *Bed) PeakMemory() (float64, error) {
	var most float64
	for _, node := range b.Running() {
		peak, err := nodetest.MemoryOf(node.PID(), "VmHWM")
		if err != nil {
			return 0, fmt.Errorf("%s: %w", node.Name, err)
		}
		most = max(most, peak)
	}
	return most, nil
}

// Sum returns the sum of a metric over the running nodes.
func (b *Bed) Sum(ctx context.Context, metric string) (sum float64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // a collapsed node is slow
	defer cancel()
	for _, node := range b.Running() {
		metrics, err := node.Metrics(ctx)
		if err != nil {
			return 0, err
		}
		sum += metrics[metric]
	}
	return sum, nil
}

// Restart replaces the processes of the nodes one by one, and warms them.
func (b *Bed) Restart(ctx context.Context) error {
	for _, node := range b.Running() {
		node.Kill()
		if err := node.Start(ctx); err != nil {
			return err
		}
	}
	return b.Warm(ctx)
}

// Logged returns how often the logs of all nodes have a text.
func (b *Bed) Logged(text string) (n int, _ error) {
	for _, node := range b.Nodes() {
		log, err := os.ReadFile(filepath.Join(b.Config.Dir, node.Name+".log"))
		if err != nil {
			return 0, err
		}
		n += strings.Count(string(log), text)
	}
	return n, nil
}
