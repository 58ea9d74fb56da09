package logs_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/logs"
)

// runForDecisions returns a writer, and a function that ends it and returns its reported losses.
func runForDecisions(t *testing.T, out io.Writer) (w *logs.Writer, stop func() int) {
	lost := 0
	w = logs.NewForDecisions(out, func(lines uint64, _ error) { lost += int(lines) })
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- w.Run(ctx) }()
	return w, func() int {
		cancel()
		<-ended
		return lost
	}
}

// slowPipe takes each write in two halves.
type slowPipe struct{ text []byte }

func (p *slowPipe) Write(b []byte) (int, error) {
	p.text = append(p.text, b[:len(b)/2]...)
	time.Sleep(time.Second)
	p.text = append(p.text, b[len(b)/2:]...)
	return len(b), nil
}

func TestRecordsDisplaceNoWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sent = 10_000
		record := strings.Repeat("r", 1200) + "\n"
		pipe := new(slowPipe)
		out, errs := logs.Streams(pipe, pipe)
		records, stop := runForDecisions(t, out)
		for range sent {
			io.WriteString(records, record)
		}
		synctest.Wait()
		warnings := logs.New(errs, nil)
		io.WriteString(warnings, "warning\n")
		time.Sleep(time.Hour)
		warnings.Close()
		lost := stop()

		lines := slices.Collect(strings.Lines(string(pipe.text)))
		if i := slices.Index(lines, "warning\n"); i < 0 || i > 3 {
			t.Errorf("the warning is line %d", i)
		}
		if whole := strings.Count(string(pipe.text), record); lost == 0 || whole+lost != sent {
			t.Errorf("%d whole and %d lost records", whole, lost)
		}
	})
}

func TestStreamsRecognizeOnePipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	fd, _ := syscall.Dup(int(w.Fd()))
	again := os.NewFile(uintptr(fd), "again")
	defer again.Close()
	if out, errs := logs.Streams(w, again); out != errs {
		t.Error("two files of one pipe do not take turns")
	}
	if out, errs := logs.Streams(w, io.Discard); out == errs {
		t.Error("two readers have become one")
	}
}

func TestUnreadRecordsAreReportedAtTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, pipe := io.Pipe()
		w, stop := runForDecisions(t, pipe)
		for range 3 {
			io.WriteString(w, "record\n")
			synctest.Wait()
		}
		if lost := stop(); lost != 3 {
			t.Errorf("%d lost records", lost)
		}
		r.Close()
	})
}

// fullOnce takes only two bytes of its first write.
type fullOnce struct{ text []byte }

func (d *fullOnce) Write(b []byte) (int, error) {
	if d.text == nil {
		d.text = slices.Clone(b[:2])
		return 2, syscall.ENOSPC
	}
	d.text = append(d.text, b...)
	return len(b), nil
}

func TestHalfALineSpoilsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(fullOnce)
		w, stop := runForDecisions(t, disk)
		io.WriteString(w, "first\n")
		synctest.Wait()
		io.WriteString(w, "second\n")
		if lost := stop(); lost != 1 || string(disk.text) != "fi\nsecond\n" {
			t.Errorf("%d lost, and %q written", lost, disk.text)
		}
	})
}

func TestLossIsReportedAtOnceAndThenEachMinute(t *testing.T) {
	for _, test := range []struct {
		name  string
		err   error // of each write; nil: it blocks
		fit   int   // records before the first loss
		cause string
	}{
		{"the reader exits", syscall.EPIPE, 0, "broken pipe"},
		{"the disk is full", syscall.ENOSPC, 0, "no space left on device"},
		{"the reader stalls", nil, 2, "the reader is too slow"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, pipe := io.Pipe()
			defer r.Close()
			if test.err != nil {
				r.CloseWithError(test.err)
			}
			reports := make(chan string, 100)
			w := logs.NewForDecisions(pipe, func(lines uint64, cause error) {
				reports <- fmt.Sprintf("%d: %v", lines, cause)
			})
			go w.Run(t.Context())
			record := []byte(strings.Repeat("r", 3<<20) + "\n")
			send := func(records int) {
				for range records {
					w.Write(record)
					time.Sleep(time.Second)
				}
			}
			expect := func(want ...string) {
				t.Helper()
				var got []string
				for len(reports) > 0 {
					got = append(got, <-reports)
				}
				if !slices.Equal(got, want) {
					t.Errorf("%s: got the reports %q, want %q", test.name, got, want)
				}
			}

			send(test.fit + 1)
			expect("1: " + test.cause)
			send(5)
			expect()
			time.Sleep(time.Hour)
			expect("5: " + test.cause)
		})
	}
}
