// Package nodetest runs the real binary: for chaos, for the tests of the command, and for the
// packages acceptance and measure. Each server listens on loopback. On Linux, it does not outlive
// this process.
//
// # Without a test
//
// A [Program] runs a node or another server, [Ports] reserves its addresses, and [Secrets] protects
// it. An [Endpoint] reads the readiness and the metrics of a node. These return errors. Chaos
// builds its clusters from them.
//
// # In a test
//
// The other types wrap those, and end the test at an error. A [Rig] starts nodes, and a [Database]
// gives them PostgreSQL. Each [Process] ends with its test.
//
// A test that restarts a node gives its rig a [Protection], unless plaintext is its subject. The
// manual recommends that setup, and some faults of TLS show only in new connections.
//
// TestMain must call [Main] or [UseTestBinary]. With Main, the first node builds the binary.
// NODE_BINARY can name another by its absolute path, such as an earlier release. The paths of the
// manual assume a test in a folder of cmd/tenantry.
//
// Under "go test -race", the binary has the race detector too. A data race in a process fails the
// test that has started it. A script that runs the binary needs [WatchRaces] for that.
package nodetest
