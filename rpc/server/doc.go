// Package server is internal to Tenantry. It serves HTTP/1.1 and HTTP/2 on one listener, with and
// without TLS, and protects itself from slow and greedy callers. It knows no API.
//
// Connections, calls, and request bodies are bounded, and so is each wait for a slow caller. At a
// bound, the client that uses the most is refused first.
// Streams may be quiet for as long as both sides like.
//
// With [Server.ShedLoad], more calls than it has CPU time for do not slow a server down.
//
// Behind a TCP balancer, [Server.MoveCallers] spreads busy callers over all servers.
//
// A [Server] serves once. All its goroutines end before [Server.Run] returns.
package server
