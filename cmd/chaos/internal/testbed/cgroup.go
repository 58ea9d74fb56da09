package testbed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Cgroup gives its processes a CPU quota, as the limit of a pod does. It needs Linux and root.
type Cgroup struct {
	dir  string
	isV1 bool
}

// quotaPeriod is the period of the quota in microseconds, as in Kubernetes.
const quotaPeriod = 100_000

// NewCgroup returns an empty cgroup with a quota in cores. It has four times the usual weight, so
// that the load generator cannot take the quota away. Call [Cgroup.Remove] when it is empty again.
func NewCgroup(cores float64) (*Cgroup, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, fmt.Errorf("a CPU quota needs Linux: %w", err)
	}
	g, err := newCgroup("/sys/fs/cgroup", string(own), cores)
	if err != nil {
		return nil, fmt.Errorf("a CPU quota needs root, and cgroups that it can change: %w", err)
	}
	return g, nil
}

func newCgroup(root, own string, cores float64) (*Cgroup, error) {
	parent, err := parentCgroup(root, own)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(parent.dir, "chaos-")
	if err != nil {
		return nil, err
	}
	g := &Cgroup{dir: dir, isV1: parent.isV1}
	quota := strconv.Itoa(int(cores * quotaPeriod))
	period := strconv.Itoa(quotaPeriod)
	if g.isV1 {
		err = errors.Join(g.write("cpu.cfs_period_us", period), g.write("cpu.cfs_quota_us", quota),
			g.write("cpu.shares", "4096"))
	} else {
		err = errors.Join(g.write("cpu.max", quota+" "+period), g.write("cpu.weight", "400"))
	}
	if err != nil {
		g.Remove()
		return nil, err
	}
	return g, nil
}

// parentCgroup returns the nearest cgroup whose children can have a quota. Own is the text of
// /proc/self/cgroup.
func parentCgroup(root, own string) (Cgroup, error) {
	unified := "/"
	for line := range strings.Lines(own) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, path, _ := strings.Cut(rest, ":")
		if controllers == "" {
			unified = path
		}
		if !slices.Contains(strings.Split(controllers, ","), "cpu") {
			continue
		}
		dir := filepath.Join(root, "cpu", path)
		if _, err := os.Stat(dir); err != nil { // a container sees its own cgroup as the root
			dir = filepath.Join(root, "cpu")
		}
		return Cgroup{dir: dir, isV1: true}, nil
	}
	// In version 2, only the root has both processes and children with controllers.
	for path := unified; ; path = filepath.Dir(path) {
		dir := filepath.Join(root, path)
		controllers, err := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control"))
		if err == nil && slices.Contains(strings.Fields(string(controllers)), "cpu") {
			return Cgroup{dir: dir}, nil
		}
		if path == filepath.Dir(path) {
			return Cgroup{}, fmt.Errorf("no cgroup.subtree_control from %s upward has cpu", unified)
		}
	}
}

func (g *Cgroup) write(name, text string) error {
	return os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o600)
}

// Add moves a process into the cgroup. Its later children follow, and its present ones do not.
func (g *Cgroup) Add(pid int) error { return g.write("cgroup.procs", strconv.Itoa(pid)) }

// Remove removes the cgroup. It waits up to a second for processes that are still ending.
func (g *Cgroup) Remove() {
	for range time.Second / pollInterval {
		if err := os.Remove(g.dir); err == nil || errors.Is(err, os.ErrNotExist) {
			return
		}
		time.Sleep(pollInterval) //nolint:forbidigo // an interrupted run must clean up too
	}
}
