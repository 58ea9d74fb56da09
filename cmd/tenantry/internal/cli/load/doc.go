// Package load asks questions at a given rate, and measures the answers. It drives "tenantry
// bench", the demo, and the benchmark of the working day.
//
// The loop is open: each request has an intended start that no earlier answer changes, and its
// latency counts from that time. So a stall shows in all requests that were due during it.
//
// [Generator.Run] has a goroutine for each request in flight, and waits for all of them.
package load
