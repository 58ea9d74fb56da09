//go:build !linux

package portlock

// Lock does nothing, because only Linux has abstract sockets.
func Lock(int) (unlock func(), err error) { return func() {}, nil }
