// Package testsize lets a costly test be small in "make test", and large in "make full-size" or
// with LARGE=1.
package testsize

import (
	"os"
	"testing"
)

// IsLarge reports whether tests use their large sizes: without -short, or with LARGE=1.
func IsLarge() bool { return !testing.Short() || os.Getenv("LARGE") == "1" }

// Choose returns the size for this run.
func Choose[T any](small, large T) T {
	if IsLarge() {
		return large
	}
	return small
}
