package logs

import (
	"os"
	"os/signal"
	"syscall"
)

// Open makes writes to the standard error never wait and never end the process, and returns a file
// whose writes do wait. The Go runtime writes a crash to the standard error. With a full pipe, the
// process would otherwise never end.
func Open() *os.File {
	signal.Ignore(syscall.SIGPIPE)
	const fd = 2
	stat, err := os.Stderr.Stat()
	if err != nil || stat.Mode().IsRegular() {
		return os.Stderr // a file does not block
	}
	// Opening a pipe or terminal again changes nothing for other processes that share it.
	again, err := syscall.Open("/proc/self/fd/2",
		syscall.O_WRONLY|syscall.O_NONBLOCK|syscall.O_CLOEXEC|syscall.O_NOCTTY, 0)
	switch {
	case err == nil:
		err = syscall.Dup3(again, fd, 0)
		_ = syscall.Close(again)
	case stat.Mode()&os.ModeCharDevice == 0: // a socket, or the pipe of another user
		err = syscall.SetNonblock(fd, true)
	}
	if err != nil {
		return os.Stderr
	}
	waiting, err := syscall.Dup(fd)
	if err != nil {
		return os.Stderr
	}
	syscall.CloseOnExec(waiting)
	return os.NewFile(uintptr(waiting), "stderr")
}
