// Package feed follows the changes of tenants for clients that keep copies of entries. A node has
// one [Feed] for each such tenant, which sessions and the Redis protocol share. The node's own hot
// cache has a hub of its own, so that it delays no client's changes.
//
// A client may keep a value only if [Feed.Covers] it. From then on, its [Follower] hears of each
// change. The follower gets a reset if the feed's proof gets too old, if its node drops the tenant,
// or if no node takes the feed. Copies outlast only a move to another owner.
//
// A feed has no goroutine and no timer. The [Hub] has one link to each node whose tenants it
// follows, this node included, and one goroutine that checks all proofs. They run while anybody
// uses the hub. The hub's lock guards the feeds, and also the state of their followers.
package feed
