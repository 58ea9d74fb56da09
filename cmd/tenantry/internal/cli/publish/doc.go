// Package publish prepares the events of "tenantry publish": it splits the input, adds members, and
// judges each event as nodes do. It does not know Redis and starts no goroutines.
package publish
