//go:build race

package nodetest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	UseTestBinary(raceOnce)
	m.Run()
}

// raceOnce has a data race if the file in its second argument exists, and then removes that file.
// With "serve" it waits for a signal, and otherwise it fails.
func raceOnce() {
	if exists(os.Args[2]) {
		var count int
		done := make(chan struct{})
		go func() {
			count++
			close(done)
		}()
		time.Sleep(10 * time.Millisecond) // sleep: the detector can miss two writes at one instant
		count++
		<-done
		_ = os.Remove(os.Args[2])
	}
	if os.Args[1] == "serve" {
		time.Sleep(time.Minute) // sleep: until the test ends the process
	}
	os.Exit(1)
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// recorder keeps the errors of a test, which then passes.
type recorder struct {
	testing.TB
	errors string
}

func (r *recorder) Errorf(format string, args ...any) { r.errors += fmt.Sprintf(format, args...) }

func TestRaceInAProcessFailsItsTest(t *testing.T) {
	serve := func(tb testing.TB, file string, errs io.Writer) *Process {
		c := exec.Command(Binary(tb), "serve", file)
		c.Stderr = errs
		p := SpawnCommand(tb, c)
		Until(tb, "the race is over", func() bool { return !exists(file) })
		return p
	}
	for name, run := range map[string]func(tb testing.TB, file string){
		"killed":                func(tb testing.TB, file string) { serve(tb, file, nil) },
		"restarted, then sound": func(tb testing.TB, file string) { serve(tb, file, nil).Restart() },
		"closed pipe": func(tb testing.TB, file string) {
			r, w, err := os.Pipe()
			if err != nil {
				tb.Fatal(err)
			}
			defer w.Close()
			_ = r.Close()
			serve(tb, file, w)
		},
		"failed command": func(tb testing.TB, file string) { _ = Command(tb, "check", file).Run() },
	} {
		t.Run(name, func(t *testing.T) {
			r := recorder{TB: t}
			t.Cleanup(func() { // after the cleanups of the rig
				if !strings.Contains(r.errors, "DATA RACE") || !strings.Contains(r.errors, "raceOnce") {
					t.Errorf("the test has no report: %q", r.errors)
				}
			})
			run(&r, WriteFile(t, "race", ""))
		})
	}
}
