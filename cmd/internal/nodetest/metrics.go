package nodetest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Get returns a page of the admin port.
func (p *Process) Get(path string) string {
	p.TB.Helper()
	page, err := p.Access.Fetch(p.Admin + path)
	if err != nil {
		p.TB.Fatal(err)
	}
	return page
}

// Metric returns the value of a series, or the sum of all series of a metric. It fails without one.
func (p *Process) Metric(name string) float64 {
	p.TB.Helper()
	sum, found := p.metrics()[name]
	if !found {
		p.TB.Fatal("the node has no metric " + name)
	}
	return sum
}

// MetricOrZero is Metric for a series that may not exist yet.
func (p *Process) MetricOrZero(name string) float64 {
	p.TB.Helper()
	return p.metrics()[name]
}

func (p *Process) metrics() map[string]float64 {
	p.TB.Helper()
	all, err := p.admin().Metrics(context.Background())
	if err != nil {
		p.TB.Fatal(err)
	}
	return all
}

// Number returns the number after a label in a text.
func (p *Process) Number(text, label string) (n float64) {
	p.TB.Helper()
	_, rest, _ := strings.Cut(text, label)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		p.TB.Fatalf("process %d has no number after %q: %v", p.Pid, label, err)
	}
	return n
}

// CPU returns the CPU time of the threads of the process.
func (p *Process) CPU() (total time.Duration) {
	p.TB.Helper()
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.Pid))
	for _, path := range threads {
		total += ThreadCPU(path)
	}
	if total == 0 {
		p.TB.Fatalf("/proc has no CPU time of process %d", p.Pid)
	}
	return total
}

// ThreadCPU returns the CPU time in a schedstat file, or 0 if its thread has ended.
func ThreadCPU(path string) (used time.Duration) {
	text, _ := os.ReadFile(path)
	_, _ = fmt.Sscan(string(text), &used)
	return used
}

// Peak returns the largest resident memory in MiB. It fails if the process has died.
func (p *Process) Peak() float64 {
	p.TB.Helper()
	return p.Status("VmHWM")
}

// Status returns a size in the status of the process, such as VmRSS, in MiB.
func (p *Process) Status(label string) float64 {
	p.TB.Helper()
	size, err := MemoryOf(p.Pid, label)
	if err != nil {
		p.TB.Fatal(err)
	}
	return size
}

// ResetPeak begins a new measurement of the largest resident memory.
func (p *Process) ResetPeak() {
	p.TB.Helper()
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.Pid), []byte("5"), 0); err != nil {
		p.TB.Fatal(err)
	}
}

// Memory returns the bytes of the live heap and of the stacks. The second collection frees objects
// that finalizers and pools held during the first.
func (p *Process) Memory() float64 {
	p.TB.Helper()
	const profile = "/debug/pprof/heap?gc=1&debug=1"
	p.Get(profile)
	page := p.Get(profile)
	return p.Number(page, "\n# HeapAlloc = ") + p.Number(page, "\n# Stack = ")
}

// Goroutines returns the number of goroutines.
func (p *Process) Goroutines() float64 {
	p.TB.Helper()
	return p.Number(p.Get("/debug/pprof/goroutine?debug=1"), "goroutine profile: total ")
}
