package nodetest

import "syscall"

// noOrphan makes the kernel kill a process when its parent dies.
func noOrphan() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
