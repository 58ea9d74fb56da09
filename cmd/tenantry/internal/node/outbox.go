package node

import (
	"context"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/subscriber"
)

// changes follows the outbox of the database.
type changes struct {
	*outbox.Follower
	close func()
}

func (n *Node) newChanges(cfg *config.Config, bus subscriber.Config,
	tenants *shard.Node) (*changes, error) {
	publisher, err := subscriber.NewRoundPublisher(bus)
	if err != nil {
		return nil, err
	}
	database := cfg.Origin.Database()
	database.Connections = outbox.Connections
	pool, err := postgres.Open(database)
	if err != nil {
		return nil, err
	}
	follower := outbox.New(outbox.Config{
		Pool: pool, Schema: cfg.Origin.Postgres.Outbox, Tenants: cfg.Tenants.Case,
		Poll: cfg.Origin.Postgres.Poll, RelaxedProofs: cfg.Origin.Postgres.RelaxedProofs,
		ProofTTL: cfg.Coherence.ProofTTL, Prove: n.cache.ProveCommits, SetZone: n.database.SetZone,
		Node: soleOwner{tenants}, Publisher: publisher, Logger: n.log, Registerer: n.registry,
	})
	return &changes{follower, func() { pool.Close(); publisher.Close() }}, nil
}

// soleOwner gives each name one owner, so that one node polls the outbox.
type soleOwner struct{ *shard.Node }

func (n soleOwner) Owns(name string) bool { return n.Leads(name) }

// offerProofs lets the shard ask the follower, which needs the shard and so does not exist yet.
func (n *Node) offerProofs(cfg *shard.Config) {
	cfg.FenceCommits = func(ctx context.Context) error { return n.changes.Fence(ctx) }
	cfg.AwaitCommits = func(ctx context.Context) error { return n.changes.AwaitProof(ctx) }
	cfg.RowsUnchanged = func(ctx context.Context, tenant string, names []string) bool {
		return n.changes.Unchanged(ctx, tenant, names)
	}
}

// connectBus creates the bus, and the follower of the outbox if there is a database.
func (n *Node) connectBus(cfg *config.Config, set *kinds.Set, tenants *shard.Node) error {
	if cfg.IsDev {
		n.bus = noBus{}
		tenants.SetBus(noBus{})
		return nil
	}
	redis, err := busConfig(cfg, &n.tls)
	if err != nil {
		return err
	}
	redis.Dial = n.env.Dial
	redis.Random = n.env.Random
	var handler subscriber.Handler = tenants
	if cfg.Origin.Postgres.Enabled() {
		n.changes, err = n.newChanges(cfg, redis, tenants)
		if err != nil {
			return err
		}
		handler = rowsHandler{tenants, n.changes.Follower}
	}
	bus, err := subscriber.New(redis, busKinds{set}, handler, n.log, n.registry)
	if err != nil {
		return err
	}
	if n.changes != nil {
		n.changes.SetBus(bus)
		n.changes.SetKinds(set)
	}
	n.bus = bus
	tenants.SetBus(bus)
	return nil
}

func (c *changes) run(ctx context.Context) error {
	defer c.close()
	return c.Run(ctx)
}

// rowsHandler is the handler of the bus in a node with a database.
type rowsHandler struct {
	*shard.Node
	follower *outbox.Follower
}

// A node without a database does not follow the topic of rows, so its handler needs no Rows.
var (
	_ subscriber.DenialHandler = (*shard.Node)(nil)
	_ subscriber.RowsHandler   = rowsHandler{}
	_ subscriber.DenialHandler = rowsHandler{}
)

// Rows implements [subscriber.RowsHandler].
func (h rowsHandler) Rows(tenant, message string) { h.follower.Rows(tenant, message) }

// Doubt implements [subscriber.Handler].
func (h rowsHandler) Doubt(conn int, cause subscriber.Cause) {
	h.follower.Doubt()
	h.Node.Doubt(conn, cause)
}

// busKinds are the kinds as the subscriber needs them.
type busKinds struct{ *kinds.Set }

// Topics implements [subscriber.Kinds].
func (k busKinds) Topics() []string { return k.BusTopics() }
