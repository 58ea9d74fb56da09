// Package load sends reads at a steady rate, and counts how they were answered.
//
// [Traffic.Run] has a fixed number of goroutines. [Traffic.Take] is safe to call beside it.
package load
