package nodetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
)

// Program is a command that can start several times. A change of a field applies to the next start.
// PID, Signal, and the methods that read the log are safe for concurrent use.
type Program struct {
	Path   string
	Args   []string
	Dir    string   // default: the folder of this process
	Env    []string // all variables; default: inherited
	Log    string   // the file to which each run appends its output
	Stdout *os.File // default: the log
	Files  int      // that it may open; default: the limit of this process
	Cgroup string   // the folder of its cgroup; default: inherited

	running atomic.Pointer[exec.Cmd]
}

// String returns the command line.
func (p *Program) String() string { return strings.Join(append([]string{p.Path}, p.Args...), " ") }

// Start starts the program, and does not wait.
func (p *Program) Start() error {
	c := exec.Command(p.Path, p.Args...)
	if limits := p.limits(); limits != "" {
		c = exec.Command("sh", append([]string{"-c", limits + `exec "$0" "$@"`, p.Path}, p.Args...)...)
	}
	c.Dir = p.Dir
	c.Env = p.Env
	if p.Stdout != nil {
		c.Stdout = p.Stdout
	}
	return p.start(c)
}

// limits returns the shell commands that precede the program, which reads its limits at its start.
func (p *Program) limits() (commands string) {
	if p.Files > 0 {
		commands += fmt.Sprintf("ulimit -n %d && ", p.Files)
	}
	if p.Cgroup != "" {
		commands += fmt.Sprintf("echo $$ > '%s/cgroup.procs' && ", p.Cgroup)
	}
	return commands
}

// start starts a command as this program. The log gets the outputs that have no other place.
func (p *Program) start(c *exec.Cmd) error {
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if c.Stdout == nil {
		c.Stdout = log
	}
	if c.Stderr == nil {
		c.Stderr = log
	}
	if c.SysProcAttr == nil {
		c.SysProcAttr = noOrphan()
	}
	if err := c.Start(); err != nil {
		return err
	}
	p.running.Store(c)
	return nil
}

// PID returns the ID of the process. It is 0 before the start, and after Kill or Terminate.
func (p *Program) PID() int {
	if c := p.running.Load(); c != nil {
		return c.Process.Pid
	}
	return 0
}

// Signal sends a signal if the program runs.
func (p *Program) Signal(s os.Signal) {
	if c := p.running.Load(); c != nil {
		_ = c.Process.Signal(s)
	}
}

// Kill kills the process, and waits for its end.
func (p *Program) Kill() {
	p.Signal(syscall.SIGKILL)
	_ = p.wait()
}

// Terminate sends SIGTERM, and waits for the end of the process. It returns nil for exit status 0.
// When ctx ends, it kills the process.
func (p *Program) Terminate(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { p.Signal(syscall.SIGKILL) })
	defer stop()
	p.Signal(syscall.SIGTERM)
	err := p.wait()
	return errors.Join(err, ctx.Err())
}

func (p *Program) wait() error {
	c := p.running.Load()
	if c == nil {
		return nil
	}
	defer p.running.Store(nil)
	return c.Wait()
}

// Output returns all that the program has printed.
func (p *Program) Output() string {
	output, _ := os.ReadFile(p.Log)
	return string(output)
}

// WithLog adds the last lines of the log to an error.
func (p *Program) WithLog(err error) error {
	const shown = 20
	lines := strings.SplitAfter(p.Output(), "\n")
	last := lines[max(0, len(lines)-shown):]
	return fmt.Errorf("%w; the end of its log:\n%s", err, strings.Join(last, ""))
}

// MemoryOf returns a size in the status of a process, such as VmHWM, in MiB. It needs Linux.
func MemoryOf(pid int, label string) (float64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), label+":")
	var kB float64
	if _, err := fmt.Sscan(rest, &kB); err != nil {
		return 0, fmt.Errorf("process %d has no %s, so it has ended", pid, label)
	}
	return kB / 1024, nil
}
