package main

import (
	"context"
	"fmt"
	"io"

	"github.com/tenantry/tenantry/rpc/client"
)

// These notes remind an operator that a command does not reach the other replicas.
const (
	showsOneReplica   = "note: this shows only one replica; ask each at its own address"
	reachedOneReplica = "note: this reached only one replica; repeat it at each other one"
)

// noteReplica prints a note if the node has redis.mode none. It hides an error, which the command's
// own call reports.
func noteReplica(ctx context.Context, n *client.Client, w io.Writer, note string) {
	if state, _ := n.Node(ctx); state.GetReplica() {
		fmt.Fprintln(w, note)
	}
}
