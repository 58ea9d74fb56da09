package nodetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
)

// Process is a server in a process of its own: a node or a yardstick.
type Process struct {
	*os.Process

	TB         testing.TB
	URL, Admin string // of the RPC port and of the admin port
	RESP       string // host:port of the Redis protocol
	outputFile string
	command    *exec.Cmd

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
	c := exec.Command(command[0], command[1:]...)
	c.Env = append(os.Environ(), env...)
	return SpawnCommand(tb, c)
}

// SpawnCommand is [Spawn] for a command with its own folder, environment, or output.
func SpawnCommand(tb testing.TB, c *exec.Cmd) *Process {
	tb.Helper()
	p := &Process{TB: tb, outputFile: filepath.Join(tb.TempDir(), "log")}
	WatchRaces(tb, c)
	p.start(c)
	tb.Cleanup(func() {
		_ = p.Kill()
		_ = p.command.Wait()
		if tb.Failed() {
			text := p.Output()
			tb.Logf("%s %s:\n%s", p.Name, p.command, text[max(0, len(text)-16<<10):])
		}
	})
	return p
}

// WatchRaces fails the test at its end if a command, or one of its children, has had a data race.
// Call it after c.Env is set. The reports go to files, because a killed process has no exit status
// of its own, and its output may have no reader.
func WatchRaces(tb testing.TB, c *exec.Cmd) {
	tb.Helper()
	folder := tb.TempDir()
	c.Env = append(c.Environ(), fmt.Sprintf("GORACE=%s atexit_sleep_ms=0 log_path=%q",
		os.Getenv("GORACE"), filepath.Join(folder, "race")))
	tb.Cleanup(func() {
		files, err := os.ReadDir(folder)
		if err != nil {
			tb.Error(err)
		}
		for _, file := range files {
			report, _ := os.ReadFile(filepath.Join(folder, file.Name()))
			tb.Errorf("the race detector has a report about %s:\n%s", c, report)
		}
	})
}

func (p *Process) start(c *exec.Cmd) {
	p.TB.Helper()
	log, err := os.OpenFile(p.outputFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		p.TB.Fatal(err)
	}
	defer log.Close()
	if c.Stdout == nil {
		c.Stdout = log
	}
	if c.Stderr == nil {
		c.Stderr = log
	}
	if err := c.Start(); err != nil {
		p.TB.Fatal(err)
	}
	p.command = c
	p.Process = c.Process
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
	deadline := time.AfterFunc(time.Minute, func() { _ = p.Kill() })
	_ = p.Signal(syscall.SIGTERM)
	err := p.command.Wait()
	if !deadline.Stop() {
		p.TB.Fatalf("%s did not end within a minute", p.command)
	}
	return err
}

// Restart stops the process, and runs its command again.
func (p *Process) Restart() {
	p.TB.Helper()
	_ = p.Stop()
	old := p.command
	p.start(&exec.Cmd{Path: old.Path, Args: old.Args, Env: old.Env, Dir: old.Dir})
}

// AwaitOutput returns the output of a process once it has a text.
func (p *Process) AwaitOutput(text string) string {
	p.TB.Helper()
	Until(p.TB, "the output has "+text, func() bool { return strings.Contains(p.Output(), text) })
	return p.Output()
}

// Output returns all that the process has printed.
func (p *Process) Output() string {
	output, _ := os.ReadFile(p.outputFile)
	return string(output)
}
