package testbed

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

const (
	// startTimeout is enough for a busy machine.
	startTimeout = 20 * time.Second
	pollInterval = 5 * time.Millisecond
)

// prepare lets a program run in the folder of the cluster, with a log of its name.
func (c *Cluster) prepare(p *nodetest.Program, name, path string, args ...string) {
	p.Path = path
	p.Args = args
	p.Dir = c.cfg.Dir
	p.Log = filepath.Join(c.cfg.Dir, name+".log")
}

// serve starts a program, and returns when it listens on an address.
func serve(ctx context.Context, p *nodetest.Program, addr string) error {
	if err := p.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if !nodetest.Await(ctx, pollInterval, func() bool { return nodetest.Listens(ctx, addr) }) {
		return p.WithLog(fmt.Errorf("nobody listens on %s after %v", addr, startTimeout))
	}
	return nil
}

// Sleep waits. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return wakeup.Sleep(ctx, d) == nil }
