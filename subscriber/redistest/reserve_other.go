//go:build !linux

package redistest

import "testing"

// reserve does nothing, because only Linux has abstract sockets.
func reserve(testing.TB, uint32) bool { return true }
