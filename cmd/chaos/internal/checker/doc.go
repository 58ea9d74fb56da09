// Package checker decides whether a recorded answer keeps the promise of DESIGN.md. It
// reads the history and imports nothing of the product.
//
// Take a version v of an item. Let r be the time when its successor was committed, a the time
// when Redis acknowledged the event of that change or a later one, and i the time when the
// request was sent. A FRESH answer with v breaks the promise if and only if
//
//	i > min(max(r, a) + bound, r + 1.1 × TTL + bound)
//
// This also holds if the origin lags by up to 2 s and the node received the event, and behind an
// HTTP cache that sends Age. With a lag of up to origin.max_lag, the node has that much more time.
//
// Beyond that lag, only the version of an event keeps the old value from being FRESH. The checker
// counts each FRESH read that is older than the bound by its [Excuse].
//
// After a + bound, a critical v must not be STALE or PROVISIONAL either, unless the node may have
// lost the event: in a fault, or while it reconnected. A reconnect excuses no FRESH answer.
//
// With PostgreSQL, r and a are both the time when it answered COMMIT, and no excuse of the origin
// applies. A failover that loses commits is a commit of the earlier state.
//
// A current answer has a bound of 0. It is never STALE or a copy, and outlasts no outage. It may
// miss an event only if a late origin showed the old value afterward, or as the PROVISIONAL value
// of an event that came later. A row that ends at a time is a commit at that time.
//
// With decisions.confirm_no and PostgreSQL, a missing user or balance has a bound of 0 too, unless
// triggers were off, or the node has counted a no as unconfirmed meanwhile.
//
// In a dispute, a yes needs a state of the origin that allows it too. A no may follow from either
// side. The event of a role or a user is FRESH without the origin only for max_lag and the bound.
//
// With [Promise.Whole], each input of a FRESH or PROVISIONAL yes needs a witness: a state that
// allows it, that the origin had committed before the answer, and that is recent enough by these
// rules. A price needs a witness of the balance that covers it. For a FRESH yes, witnesses of the
// user, the role, the plan, and the price must also have been current at one instant. A witness x
// that ended before a witness y began still holds together with it if
//
//   - x came back with the same value, and the node may have missed both changes,
//   - Redis acknowledged the end of x more than 2 s after the commit of y, or never,
//   - a late origin may have shown x after its end, and no version told the node, or
//   - a request without a validator read y before the first event of its transaction, and before
//     the end of x was announced.
//
// Only the first applies to PostgreSQL. The 2 s are at most half of the bound.
//
// With origin.max_outage, an expired critical entry may be PROVISIONAL while the origin fails. It
// must keep the same promise, with a TTL that is longer by max_outage. Without PostgreSQL, that
// ends within the bound. The origin also fails if a node has measurably waited for it, or has
// counted a read that failed in its own queue: see [history.Log.OriginSlow].
//
// With coherence.grace, any value or absence may be PROVISIONAL while the origin fails, unless
//
//	i > min(a, r + 1.1 × TTL) + min(grace, max_stale)
//
// The grace covers no current answer, no maximum age, no copy, and no value whose successor must
// have reached the node.
//
// Each copy in a near cache counts as FRESH. A copy of go-redis counts at once. A copy of rueidis
// counts from the next reply on its connection, which follows the invalidation of an answer that
// was not FRESH.
//
// An answer from a hot cache has the same rules as an owner's answer. A reply of GET or MGET has no
// state. It breaks the promise if it would do so with each state.
//
// While a change of kinds rolls over the nodes, each node answers with its own definition, and a
// decision uses only one. Copies with the old one end within the bound after the last node.
//
// A value identifies its commit, an absence does not. The checker accepts an absence if any
// deletion of the item justifies it.
package checker
