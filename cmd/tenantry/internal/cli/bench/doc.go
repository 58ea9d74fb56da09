// Package bench is the load test "tenantry bench". It finds questions in the tenants, asks a
// cluster and optionally the origin, and reports the results. It only reads.
//
// All goroutines end before [Test.Run] returns.
package bench
