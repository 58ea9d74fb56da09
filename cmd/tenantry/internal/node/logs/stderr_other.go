//go:build !linux

package logs

import (
	"os"
	"os/signal"
	"syscall"
)

// Open makes a closed pipe not end the process, and returns the standard error.
func Open() *os.File {
	signal.Ignore(syscall.SIGPIPE)
	return os.Stderr
}
