// Package nodetest runs the real binary for the packages acceptance and measure. A [Rig] starts
// nodes, a [Database] gives them PostgreSQL, and a [GuardedApp] puts them behind a proxy. Each
// server listens on loopback, and ends with its test.
//
// TestMain must call [Main]. The first node builds the binary, unless NODE_BINARY names one, such
// as an earlier release. The paths of the manual assume a test in a folder of cmd/tenantry.
package nodetest
