// Package shed keeps a server at its pace when callers send more than it has CPU time for.
//
// A caller that gives up closes its connection and opens another, and a handshake costs as much as
// ten answers. Even a refusal costs half an answer. So a server that handles all that arrives soon
// answers nothing in time, and stays that way when the load falls. The excess must stay with the
// system, which holds bytes and refuses connections for free:
//
//   - A [Reader] waits for a turn while Go's run queue is long. That queue has no priorities, so
//     heartbeats and probes would otherwise wait behind all calls.
//   - A door paces new connections, and refuses nobody in a burst.
//   - Once its queue is hopeless, a selection takes over. It lets in as many connections as keep
//     the processors busy, and stops listening for most of the time.
//
// No rule needs to know the quota of the process, or what a call costs. Only Linux tells how long
// connections have waited, so on other systems the door refuses nobody.
package shed
