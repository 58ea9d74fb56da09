// Package samplewrapper is a sample origin with deterministic data, for trying, testing, and
// measuring Tenantry without a real service.
//
// A [Wrapper] is an [http.Handler] with all paths of the crm kinds. PUT and DELETE change an item:
// the Wrapper first commits the change and then publishes an event. Each change raises the version
// of the item by one. The status and the profile of a user are two views of the same item, because
// one event announces both, so they share a version. A POST spends credits of a user in the same
// way, so the Wrapper suits the preset crm-live. In the domain saas, the POST debits the user's
// account.
//
// A read takes its data first and then waits for the configured latency. This makes it easy to
// produce an answer that is older than an event, which a cache must not keep.
//
// Unchanged items are computed from their names at each read. The Wrapper keeps only changed items
// in memory, and loses them with the process.
//
// A Wrapper is safe for concurrent use. It starts no goroutines. [Wrapper.Run] retries events that
// the bus has not acknowledged.
package samplewrapper
