// Package nemesis injects faults into a cluster: one at a time, or one in each of its parts. Each
// fault is in the history. cmd/chaos/README.md describes them.
package nemesis
