//go:build !linux

package nodetest

import "syscall"

// noOrphan does nothing, because only Linux can kill a child process with its parent.
func noOrphan() *syscall.SysProcAttr { return nil }
