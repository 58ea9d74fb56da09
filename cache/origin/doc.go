// Package origin is internal to Tenantry. It reads the origin, the authoritative HTTP service, on
// behalf of the cache. A [Reader] gets one document by key, lists all documents of a kind page by
// page, and streams responses that are never cached ([Reader.Passthrough]). A kind with [Rows]
// comes from a database instead, with its own slots and breakers. With a [Batch], reads that wait
// together share one statement and one slot.
//
// Invariants:
//
//   - Tenant and key reach the origin byte for byte, percent-encoded in one path segment or in the
//     query. Names for which that is impossible are rejected before any I/O ([errName]).
//   - Requests go only to the configured host, and never through a proxy. A redirect is followed
//     only if it still names the same tenant and key. It may change http to https, but not back.
//     Links to further pages stay on the same scheme, host, port, and list. Links and
//     redirects keep the filters in the query of the kind's path ([Kind.CursorHasFilters]).
//   - By default, only a 404 or 410 with a JSON body means that an item does not exist ([Absence]).
//     A proxy's error page is a fault. So is a body that is truncated, too large, nested too
//     deeply, not UTF-8, not JSON, about another key, or refused by [Kind.Check].
//   - Everything is bounded: the time, bytes, and pages of each read, the reads in flight and in
//     the queue (in total and per tenant), and the failures that are remembered.
//   - The reads in flight follow the origin's capacity. Reads of callers leave first.
//   - A tenant whose paths hang holds at most its own share of the slots. Waiting tenants take
//     turns, and its failures block no one else.
//   - A read ends with the definition of the kind with which it began, even if the kinds are
//     replaced meanwhile ([Reader.PrepareKinds]).
//   - If the origin is down, reads fail at once, except for occasional probes. Reads resume within
//     about a second of the first response.
//
// A failed read is retried only if the cause may be gone at once: a refused or broken connection,
// or a 502, 503, or 504 without Retry-After. Retries end with the read's time-out. They are limited
// to 10 plus a tenth of all reads. After a 429 or 503 with Retry-After, the tenant's reads of that
// path pause for that long, but at most for a minute. A list does not start again after such a
// fault: it resumes at the failed page. Package internal/guard makes these decisions.
//
// A [Reader] is safe for concurrent use. Each passthrough has a goroutine until its body has
// arrived or is closed, and each list that Get searches has one meanwhile. net/http keeps two for
// each idle connection until [Reader.Close].
//
// Connections use HTTP/1.1, one for each read in flight. So a slow or large body delays no other
// read, and canceling a read costs only its own connection. For small responses, a pool of such
// connections is also faster than one HTTP/2 connection. Requests ask for no compression. A
// response that is compressed anyway is decoded, and its limit also applies to the decoded bytes.
//
// All connections retire together: after 30 s at most, after a read that got no response, after
// half a second in which one of them gave only errors other than 429, and after
// [Reader.Contradicted]. A goroutine opens the next connection first. While its lookup fails, the
// old ones stay ([Reader.Degraded]).
package origin
