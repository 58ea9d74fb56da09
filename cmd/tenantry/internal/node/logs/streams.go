package logs

import (
	"io"
	"os"
)

// Streams prepares the standard output and error of a command for a [Writer] each. If both lead to
// the same reader, the two take turns, so their lines do not mix.
func Streams(out, errs io.Writer) (io.Writer, io.Writer) {
	isShared := out == errs || isSameFile(out, errs)
	if errs == os.Stderr {
		errs = Open()
	}
	if !isShared {
		return out, errs
	}
	both := &shared{out: errs, turn: make(chan struct{}, 1)}
	return both, both
}

func isSameFile(a, b io.Writer) bool {
	stat := func(w io.Writer) (info os.FileInfo) {
		if f, ok := w.(*os.File); ok {
			info, _ = f.Stat() // nil is no file
		}
		return info
	}
	return os.SameFile(stat(a), stat(b))
}

// shared serves its writers in the order of their arrival. A mutex would favor the busier one.
type shared struct {
	out  io.Writer
	turn chan struct{}
}

func (s *shared) Write(lines []byte) (int, error) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	return s.out.Write(lines)
}
