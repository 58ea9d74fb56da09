package dnstest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// confVariable names the resolv.conf of the second process.
const confVariable = "DNSTEST_RESOLV_CONF"

// enter reports whether this process is the pod. Otherwise it has run the test in one that is.
func enter(t *testing.T, conf string) bool {
	t.Helper()
	if file := os.Getenv(confVariable); file != "" {
		if err := syscall.Mount(file, "/etc/resolv.conf", "", syscall.MS_BIND, ""); err != nil {
			skip(t, err)
		}
		return true
	}
	file := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	pod := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.run=^"+t.Name()+"$")
	pod.Env = append(os.Environ(), confVariable+"="+file)
	pod.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if os.Geteuid() != 0 {
		pod.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
		pod.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
	}
	out, err := pod.CombinedOutput()
	switch {
	case errors.As(err, new(*exec.ExitError)):
		t.Fatalf("in the pod:\n%s", out)
	case err != nil:
		skip(t, err)
	}
	t.Logf("in the pod:\n%s", out)
	return false
}

func skip(t *testing.T, cause error) {
	t.Helper()
	//nolint:forbidigo // containers and some distributions forbid it, and nothing can be installed
	t.Skipf("this system gives the test no mount namespace: %v", cause)
}
