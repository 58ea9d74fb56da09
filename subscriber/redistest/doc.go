// Package redistest is internal to Tenantry. It starts Redis servers for tests, as
// net/http/httptest does for HTTP. Each server is a redis-server process on a free port of
// 127.0.0.1 and stops when the test ends. If redis-server is not on the PATH, the test fails.
// [StartCluster] and [StartSentinels] start servers that replace a failed master.
//
// Start, Restart, Stop, Freeze, and Thaw of a [Server] must not run at the same time. Its other
// methods are safe for concurrent use.
package redistest
