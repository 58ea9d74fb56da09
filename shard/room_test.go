package shard

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// Many tenants that were read once leave room for the entries of the others.
func TestColdTenantsMakeRoom(t *testing.T) {
	var log strings.Builder
	testNode(t, Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(f *fixture) {
		budget, tenants := int64(8<<20), 12_000
		if testing.Short() {
			budget, tenants = budget/4, tenants/4
		}
		f.node.cache.SetNodeBytes(budget)
		for i := range tenants {
			f.read(fmt.Sprint("t", i), "user", "a")
			if i%200 == 0 {
				f.wait(time.Second)
				if i > 1000 { // the first value may be older than the subscription
					f.want("hot", "user", "a", "1 fresh memory")
				}
				f.read("hot", "user", "a")
			}
		}
		f.wait(time.Second)
		if n := f.node.cache.Bytes(); n < budget/2 || n > budget {
			f.Errorf("%d of %d bytes are in use", n, budget)
		}
		f.wantState("hot", Live)
		f.wantState("t0", Cold)
		f.wantState(fmt.Sprint("t", tenants-1), Live)
		if n := strings.Count(log.String(), "cold tenants deactivated"); n < 1 || n > 3 {
			f.Errorf("the log has %d lines about it:\n%s", n, log.String())
		}
	})
}

func TestPauseActivations(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		for _, pause := range []bool{true, false} {
			f.node.PauseActivations(pause)
			f.want("a", "cost", "a", "1 fresh origin")
			if f.node.Holds("a") == pause {
				f.Errorf("paused %v, but the tenant is %v", pause, f.node.State("a"))
			}
		}
	})
}

// A tenant without any item may not exist.
func TestEmptyTenantsAreDeactivated(t *testing.T) {
	testNode(t, Config{Preload: []string{"preloaded"}}, func(f *fixture) {
		f.origin.empty = true
		f.want("invented", "cost", "x", "absent fresh origin")
		f.want("real", "user", "a", "1 fresh origin") // a reference item, which no list has
		f.wait(20 * time.Second)
		f.wantState("invented", Live)
		f.want("invented", "cost", "x", "absent fresh memory")
		f.wait(15 * time.Second)
		f.wantState("invented", Cold)
		f.wantState("real", Live)
		f.wantState("preloaded", Live)
		f.want("invented", "cost", "x", "absent fresh origin")
		f.wantState("invented", Cold)
		f.want("invented", "user", "a", "1 fresh origin") // it does exist
		f.want("invented", "user", "a", "1 fresh origin")
		f.wait(time.Minute)
		f.wantState("invented", Live)
	})
}

// With Exists, a node asks the origin once.
func TestTenantExists(t *testing.T) {
	var asked atomic.Int32
	exists := func(_ context.Context, tenant string) (bool, error) {
		if asked.Add(1) == 1 {
			return false, errDown
		}
		return tenant != "invented", nil
	}
	testNode(t, Config{Exists: exists}, func(f *fixture) {
		f.origin.empty = true
		for range 3 { // the first question fails
			f.read("invented", "cost", "x")
			f.read("new", "cost", "x")
			f.wait(time.Minute)
		}
		f.wantState("invented", Cold)
		f.wantState("new", Live)
		if asked.Load() > 5 {
			f.Errorf("%d questions", asked.Load())
		}
	})
}

// A directory of API keys is a tenant that the origin does not know. Wrong keys come first.
func TestItemProvesThatTenantExists(t *testing.T) {
	exists := func(context.Context, string) (bool, error) {
		time.Sleep(time.Millisecond)
		return false, nil
	}
	testNode(t, Config{Exists: exists}, func(f *fixture) {
		f.origin.empty = true
		f.read("directory", "cost", "x")
		f.wait(time.Second)
		f.wantState("directory", Cold)
		f.want("directory", "user", "a", "1 fresh origin")
		f.read("directory", "cost", "x")
		f.wait(time.Minute)
		f.wantState("directory", Live)
		f.want("directory", "user", "a", "1 fresh origin")
		f.want("directory", "user", "a", "1 fresh memory")
	})
}
