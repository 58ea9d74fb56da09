// Package shard is internal to Tenantry. It decides which tenants live on this node. It activates a
// tenant on its first read, subscribes to its channels, loads its critical kinds, applies its
// events, moves it when the ring changes, and deactivates it when it is idle. DESIGN.md defines the
// words, and the rules C0 to C16.
//
// # Types
//
// Each type uses only those below it. [Node] embeds three of them, so that callers see one
// type.
//
//	Node       answers reads, handles bus events, serves operators
//	handoff    moves tenants between nodes
//	loader     fills tenants, from another node or from the origin
//	tenantSet  holds the active tenants; activates and deactivates them
//	placement  knows the ring and the phase of this node
//
// An [Auditor] stands beside the node and has its own Run. It compares answers with the origin.
//
// # A tenant's states
//
// A node answers reads in each state. The state only says how much comes from memory.
//
//	state        reads come from            it ends when                        in
//	cold         an owner, or the origin    a read or another node needs it     tenantSet.activateIf
//	subscribing  a holder, or the origin    the bus confirms all its channels   Node.Confirmed
//	loading      those, and memory          each list is imported or read       loader.finish
//	live         memory                     it is idle, or handed over          tenantSet.deactivate
//	draining     the same as when cold      at once; earlier reads finish
//
// A tenant also drains, from any state, if it is deleted, unknown, denied, or dropped, or if memory
// is short. Doubt is not a state: it raises the generation. The tenant stays live, and is verified
// again when all lists that somebody reads are of that generation. An idle tenant stays live too,
// but the cache lets its lists lapse, and it goes first if the node needs room (idle.go).
//
// [Node.ReplaceKinds] replaces the kinds between a doubt and the next confirmation. Each load
// that begins in the new generation reads the lists of the new kinds.
//
// # Who reads a list
//
// The first owner that is able reads the lists of a tenant, and the others import them. The pure
// function Decide in internal/duty holds that rule, and its package doc follows a reconnect. This
// package only gathers the facts and acts:
//
//	reconcile.go               looks for due work each second; so do a confirmation and a miss
//	snapshot.go                gathers the lists, the bus, and the leaders
//	schedule.go, loadqueue.go  give a tenant one task, the most read tenant first
//	loader.go                  runs the task: snapshot, action, and again
//	leader.go, import.go       ask the leader, and import
//	listfaults.go              reports lists that fail or are absent
//
// # A handoff
//
// The new holder of a tenant always pulls it, so no lost message matters. Say node B joins, and
// will own a tenant in place of A:
//
//  1. Before it enters the ring, B asks all nodes for their tenants, and activates those that it
//     will own (handoff.Warm).
//  2. Redis confirms the tenant's channels at B. From now on, B misses no event (Node.Confirmed).
//  3. B asks A for the entries (loader.importTenant). A waits behind a fence until it has applied
//     all earlier events, and sends them (handoff.Export). Later events beat the import at B.
//  4. B gets any missing list from the leader or the origin. The tenant is live (loader.handle).
//  5. B enters the ring. A keeps serving the tenant, and offers it to its owners (runReleaser).
//  6. B imports the entries outside of lists that A has read meanwhile. Then it answers that the
//     tenant is live (handoff.TakeOver).
//  7. When all owners have said so, A deactivates the tenant (releaser.tryRelease).
//
// If A leaves instead, its offer activates the tenant at B, and steps 2 to 4 follow. If A dies,
// another owner announces the tenant to B (runAnnouncer), and exports it.
//
// # Watches
//
// The files watch*.go send a tenant's changes to clients. They belong to this package, because
// their messages are its released types, and because a watch needs much of the node. It activates
// and announces its tenant, and uses the kinds, the auditor, and the marks of the bus.
//
// A watch ends with its tenant's activation. After a handoff, it may go on at another owner. Each
// other deactivation ends it with [ErrDropped], and with it all copies of the tenant's entries.
//
// # Goroutines
//
// [Node.Run] starts these and waits for them:
//
//	followMembers   the only writer of the view of the ring
//	runAnnouncer    tells other owners about active tenants
//	runReleaser     hands over tenants that this node no longer owns
//	queue.process   2 workers for imports, 32 for missing lists, 64 that wait for a leader
//	runReconciler   scans all tenants each second, and skips those that rest
//	sharedFences    two for each connection and its wide twin; they rest without current reads
//
// Calls to several nodes and the lists of a tenant run in goroutines that end with them. The bus
// calls the methods of [subscriber.Handler]. They never wait.
//
// # Locks
//
//	tenant.mu          state, loads, and announcements of one tenant
//	tenantSet.byName   locks its bucket while it activates or deactivates a tenant
//	placement.view     no lock: an atomic pointer to an immutable value
//	Node.kinds         the same
//
// The generation of a tenant is an atomic counter in package cache. tenant.mu guards the
// generations of its loads. Each remaining mutex stands above the fields it guards, and no
// code calls out while it holds one. Only the bucket lock, census.mu, channels.mu, and wideConns.mu
// are held during other calls: those to the cache and to the bus that must happen in order.
package shard
