package nodetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/rpc/client"
)

// Process is a server in a process of its own: a node or a yardstick.
type Process struct {
	*os.Process

	TB         testing.TB
	URL, Admin string   // of the RPC port and of the admin port
	RESP       string   // host:port of the Redis protocol
	program    *Program // nil if another process has started it

	// Only a node has these.
	Name       string
	ConfigFile string
	Client     *client.Client
	Access     Access // to all its ports
}

// Spawn runs a command with more variables until the end of the test. A data race in it fails the
// test. A failed test prints the end of its output.
func Spawn(tb testing.TB, env []string, command ...string) *Process {
	tb.Helper()
	return spawn(tb, &Program{Path: command[0], Args: command[1:]}, env)
}

// spawn is [Spawn] for a program with its own limits.
func spawn(tb testing.TB, program *Program, env []string) *Process {
	tb.Helper()
	program.Env = slices.Concat(os.Environ(), env, []string{watchRaces(tb, program.String())})
	p := newProcess(tb, program)
	p.started(program.Start())
	return p
}

// SpawnCommand is [Spawn] for a command with its own folder, environment, or output.
func SpawnCommand(tb testing.TB, c *exec.Cmd) *Process {
	tb.Helper()
	WatchRaces(tb, c)
	program := &Program{Path: c.Path, Args: c.Args[1:], Dir: c.Dir, Env: c.Env}
	p := newProcess(tb, program)
	p.started(program.start(c))
	return p
}

// newProcess gives a program a log, and ends it with the test.
func newProcess(tb testing.TB, program *Program) *Process {
	p := &Process{TB: tb, program: program}
	program.Log = filepath.Join(tb.TempDir(), "log")
	tb.Cleanup(func() {
		program.Kill()
		if tb.Failed() {
			text := p.Output()
			tb.Logf("%s %s:\n%s", p.Name, program, text[max(0, len(text)-16<<10):])
		}
	})
	return p
}

// started takes the result of a start of the program.
func (p *Process) started(err error) {
	p.TB.Helper()
	if err != nil {
		p.TB.Fatal(err)
	}
	p.Process = p.program.running.Load().Process
}

// WatchRaces fails the test at its end if a command, or one of its children, has had a data race.
// Call it after c.Env is set. The reports go to files, because a killed process has no exit status
// of its own, and its output may have no reader.
func WatchRaces(tb testing.TB, c *exec.Cmd) {
	tb.Helper()
	c.Env = append(c.Environ(), watchRaces(tb, c.String()))
}

// watchRaces returns the variable that [WatchRaces] adds.
func watchRaces(tb testing.TB, command string) string {
	folder := tb.TempDir()
	tb.Cleanup(func() {
		files, err := os.ReadDir(folder)
		if err != nil {
			tb.Error(err)
		}
		for _, file := range files {
			report, _ := os.ReadFile(filepath.Join(folder, file.Name()))
			tb.Errorf("the race detector has a report about %s:\n%s", command, report)
		}
	})
	return fmt.Sprintf("GORACE=%s atexit_sleep_ms=0 log_path=%q",
		os.Getenv("GORACE"), filepath.Join(folder, "race"))
}

// Send sends a signal. An error ends the test.
func (p *Process) Send(s os.Signal) {
	p.TB.Helper()
	if err := p.Signal(s); err != nil {
		p.TB.Fatal(err)
	}
}

// Stop sends SIGTERM, and waits for the end of the process. It returns nil for exit status 0.
func (p *Process) Stop() error {
	p.TB.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	err := p.program.Terminate(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		p.TB.Fatalf("%s did not end within %v", p.program, patience)
	}
	return err
}

// Restart stops the process, and runs its command again.
func (p *Process) Restart() {
	p.TB.Helper()
	_ = p.Stop()
	p.started(p.program.Start())
}

// AwaitOutput returns the output of a process once it has a text.
func (p *Process) AwaitOutput(text string) string {
	p.TB.Helper()
	Until(p.TB, "the output has "+text, func() bool { return strings.Contains(p.Output(), text) })
	return p.Output()
}

// Output returns all that the process has printed.
func (p *Process) Output() string { return p.program.Output() }
