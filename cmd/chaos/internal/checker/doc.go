// Package checker decides whether a recorded answer keeps the promise of docs/design.md. It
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
// A value identifies its commit, an absence does not. The checker accepts an absence if any
// deletion of the item justifies it.
package checker
