// Package resp is internal to Tenantry. It serves the Redis protocol, RESP2 and RESP3, so that any
// Redis client can read.
//
// A [Server] has one goroutine for each connection. It answers all commands that have arrived, and
// sends the replies together. Reads take the same way as in the other protocols: through
// package dispatch, with its permissions and limits.
//
//   - The replies have the order of the commands. Pushes from other goroutines never overtake a
//     reply that may have an older value; see output.
//   - Reads that wait run side by side, but never across a change of the caller; see reader.
//   - Commands share each proof that began after their last bytes were read.
//   - An idle connection holds no buffers.
//   - Each byte of a client is bounded before it takes memory: commands, queued commands, and
//     replies that the client does not read.
//
// A Server is safe for concurrent use. All of its goroutines end before [Server.Run] returns.
package resp
