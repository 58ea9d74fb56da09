package shard

import "context"

// An export of relayed kinds needs a proof of the database that begins after its request (C14), and
// a proof costs more than a small list. Most imports only keep a second owner warm. They run in the
// background, where the exporter waits for its next regular proof.

// maxBackgroundImports leaves workers for the imports that callers wait for. A further import asks
// for a proof, which also serves those in the background. So a backlog keeps moving.
const maxBackgroundImports = followingWorkers / 2

type backgroundKey struct{}

// InBackground marks the context of an export that nobody waits for; see [Config.AwaitCommits].
func InBackground(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundKey{}, true)
}

// IsBackground reports whether a context comes from [InBackground].
func IsBackground(ctx context.Context) bool { return ctx.Value(backgroundKey{}) != nil }
