package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// process is a program that can start several times with the same arguments.
type process struct {
	path, dir, log string
	args           []string
	environment    []string     // in addition to the one of this process
	files          int          // that it may open; 0: as many as this process
	cgroup         *Cgroup      // nil: the one of this process
	stdout         *os.File     // nil: the log
	cmd            *exec.Cmd    // nil unless it runs
	pid            atomic.Int64 // 0 unless it runs
}

// start starts the process. Its output is appended to its log.
func (p *process) start() error {
	out, err := os.OpenFile(filepath.Join(p.dir, p.log), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }()
	// Without a context: kill and terminate end it.
	cmd := exec.CommandContext(context.Background(), p.path, p.args...) //nolint:gosec // a flag
	if limits := p.limits(); limits != "" {
		cmd = exec.CommandContext(context.Background(), "sh", //nolint:gosec // the same
			append([]string{"-c", limits + `exec "$0" "$@"`, p.path}, p.args...)...)
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = p.dir, out, out
	if p.stdout != nil {
		cmd.Stdout = p.stdout
	}
	cmd.Env = append(os.Environ(), p.environment...)
	cmd.SysProcAttr = noOrphan()
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmd = cmd
	p.pid.Store(int64(cmd.Process.Pid))
	return nil
}

// limits returns the shell commands that precede the program, which reads its limits at its start.
func (p *process) limits() (commands string) {
	if p.files > 0 {
		commands += fmt.Sprintf("ulimit -n %d && ", p.files)
	}
	if p.cgroup != nil {
		commands += fmt.Sprintf("echo $$ > '%s/cgroup.procs' && ", p.cgroup.dir)
	}
	return commands
}

func (p *process) signal(s syscall.Signal) {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(s)
	}
}

// kill kills the process and waits for its end.
func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	if p.cmd != nil {
		_ = p.cmd.Wait()
	}
	p.ended()
}

// terminate sends SIGTERM and waits until the process has ended. When ctx ends, it kills the
// process.
func (p *process) terminate(ctx context.Context) error {
	if p.cmd == nil {
		return nil
	}
	stop := context.AfterFunc(ctx, func() { _ = syscall.Kill(int(p.pid.Load()), syscall.SIGKILL) })
	defer stop()
	p.signal(syscall.SIGTERM)
	err := errors.Join(p.cmd.Wait(), ctx.Err())
	p.ended()
	return err
}

func (p *process) ended() {
	p.pid.Store(0)
	p.cmd = nil
}

// tail returns the last lines of the log.
func (p *process) tail() string {
	all, err := os.ReadFile(filepath.Join(p.dir, p.log))
	if err != nil {
		return err.Error()
	}
	lines := strings.SplitAfter(string(all), "\n")
	return strings.Join(lines[max(0, len(lines)-20):], "")
}

const (
	// startTimeout is enough for a busy machine.
	startTimeout = 20 * time.Second
	pollInterval = 5 * time.Millisecond
)

// awaitListener returns when somebody listens on an address.
func awaitListener(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for !listens(ctx, addr) {
		if !Sleep(ctx, pollInterval) {
			return fmt.Errorf("nobody listens on %s after %v", addr, startTimeout)
		}
	}
	return nil
}

func listens(ctx context.Context, addr string) bool {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}

// Sleep waits. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
