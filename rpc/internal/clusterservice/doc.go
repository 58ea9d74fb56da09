// Package clusterservice lets operators see the cluster and its tenants, and change them. It
// implements ClusterService and AuditService.
//
// A node that gets a call passes it to the other nodes that it concerns. A call from another
// node concerns only this one. A list has only the tenants that its caller may access.
//
// Both services are safe for concurrent use. Their goroutines end before a call returns.
package clusterservice
