// Package rpctest is for Tenantry's own tests of rpc. It has a real [shard.Node] whose bus and
// origin are in memory, and a network in memory that can fail. Both work in a bubble of
// testing/synctest.
package rpctest
