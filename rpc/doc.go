// Package rpc is internal to Tenantry. It serves the API of a node: Connect, gRPC, gRPC-Web, and
// REST on one port.
//
//	[NewHandler]  the rpc port: all services, reflection, and REST
//	[resp.New]    the Redis protocol, with the same services
//	[NewAdmin]    the admin port: health, readiness, metrics, and profiles
//
// The packages below it import each other only downwards:
//
//	rpc                      which services are mounted, and how
//	resp                     the commands of the Redis protocol
//	internal/gateway         forward authentication for proxies, and AuthZEN
//	internal/rest            the REST routes, and the proxy to the origin
//	internal/clusterservice  the calls of operators
//	internal/session         the streams of client libraries
//	internal/feed            the changes that near caches need
//	internal/entitlement     the inputs of decisions
//	internal/decision        their rules
//	internal/dispatch        where a read is answered
//	internal/limit           the rate of a tenant, and the memory of its responses
//	internal/request         names, authorization, and errors
//	auth                     authentication and permissions of callers
//	server, peers            connections, and calls to other nodes
//	internal/codec           the encoding of messages
//
// The handlers are safe for concurrent use. Their goroutines end before a call returns. The
// feeds end with the last session, or with the server of the Redis protocol.
package rpc
