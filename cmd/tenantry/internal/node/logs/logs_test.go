package logs_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/logs"
)

// reader takes each write when next receives its error.
type reader struct {
	next chan error
	text strings.Builder
}

func (r *reader) Write(p []byte) (int, error) {
	if err := <-r.next; err != nil {
		return 0, err
	}
	return r.text.Write(p)
}

func TestLinesArriveInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{next: make(chan error)}
		close(r.next) // it takes every write
		w := logs.New(r, func(uint64) { t.Error("lines were dropped") })
		var want strings.Builder
		for i := range 1000 {
			fmt.Fprintln(w, i)
			fmt.Fprintln(&want, i)
			if i%100 == 0 {
				synctest.Wait()
			}
		}
		w.Close()
		if r.text.String() != want.String() {
			t.Errorf("got %s", r.text.String())
		}
	})
}

func TestWriterDropsWhatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{next: make(chan error)}
		var reports []uint64
		w := logs.New(r, func(lines uint64) { reports = append(reports, lines) })
		line := []byte(strings.Repeat("x", 1<<10-1) + "\n")
		for range 3000 {
			if n, err := w.Write(line); n != len(line) || err != nil {
				t.Fatal(n, err)
			}
			synctest.Wait() // the first line blocks the reader
		}
		metric := w.Metric()
		if got := testutil.ToFloat64(metric); got != 3000-1-1024 {
			t.Errorf("dropped %v", got)
		}
		r.next <- errors.New("the reader is gone")
		r.next <- errors.New("the reader is gone")
		synctest.Wait()
		if got := testutil.ToFloat64(metric); got != 3000 || reports != nil {
			t.Errorf("dropped %v, reported %v", got, reports)
		}
		_, _ = w.Write(line)
		r.next <- nil
		synctest.Wait()
		if !slices.Equal(reports, []uint64{3000}) || r.text.String() != string(line) {
			t.Errorf("reported %v, wrote %d bytes", reports, r.text.Len())
		}
		_, _ = w.Write(line)
		start := time.Now()
		w.Close()
		if took := time.Since(start); took != time.Second {
			t.Errorf("Close took %v", took)
		}
		r.next <- nil
	})
}

// A crash ends the process even if its standard error is full.
func TestCrashEndsWithFullPipe(t *testing.T) {
	const variable = "CRASH_WITH_FULL_PIPE"
	if os.Getenv(variable) != "" {
		logs.Open()
		panic("crash")
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = r.Close(), w.Close() }()
	_ = w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	for err == nil {
		_, err = w.Write(make([]byte, 1<<10))
	}
	c := exec.CommandContext(t.Context(), os.Args[0], "-test.run", t.Name())
	c.Env, c.Stderr = append(os.Environ(), variable+"=1"), w
	if err := c.Run(); c.ProcessState.ExitCode() != 2 {
		t.Errorf("got %v", err)
	}
}
