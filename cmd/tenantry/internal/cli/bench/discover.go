package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/rpc/client"
)

const (
	// maxKeys limits the users, and the operations, of a tenant.
	maxKeys = 10_000
	// concurrentLists limits the tenants that the test activates at a time.
	concurrentLists = 16
	// listTimeout is the least time for one attempt. A node waits up to 2 s for a list.
	listTimeout = 5 * time.Second
	// loadTimeout is the longest wait for a list that the nodes still load.
	loadTimeout = 15 * time.Second
	listRetry   = 250 * time.Millisecond
)

// discover finds the names for the questions. This activates the tenants.
func (t *Test) discover(ctx context.Context, c cluster) ([]load.Tenant, error) {
	var mu sync.Mutex
	tenants, found := make([]load.Tenant, len(t.Tenants)), 0
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrentLists)
	t.progress("reading the lists of the tenants")
	for i, name := range t.Tenants {
		g.Go(func() (err error) {
			if tenants[i], err = t.discoverTenant(ctx, c, name); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			found++
			t.progress(fmt.Sprintf("read the lists of %d of %d tenants", found, len(tenants)))
			return nil
		})
	}
	return tenants, g.Wait()
}

func (t *Test) discoverTenant(ctx context.Context, c cluster,
	name string) (found load.Tenant, err error) {
	found = load.Tenant{Name: name, Keys: t.Users, Operations: t.Operations}
	switch {
	case t.Kind != "":
		found.Keys, err = t.list(ctx, c, name, t.Kind, "a --kind with a list")
		return found, err
	case len(t.Users) == 0:
		found.Keys, err = t.list(ctx, c, name, kindStatus, "--users and --operations, or --kind")
	case len(t.Operations) > 0: // no list shows whether the cluster answers
		ctx, cancel := context.WithTimeout(ctx, t.Timeout)
		defer cancel()
		_, err = c.Ask(ctx, load.Question{Tenant: name, Key: t.Users[0], Operation: t.Operations[0]})
	}
	if err == nil && len(t.Operations) == 0 {
		found.Operations, err = t.list(ctx, c, name, kindCost, "--operations")
	}
	return found, err
}

// list returns at least one key of a kind. Its errors suggest the flags that avoid the list.
func (t *Test) list(ctx context.Context, c cluster, tenant, kind, flags string) ([]string, error) {
	for end := time.Now().Add(max(loadTimeout, t.Timeout)); ; {
		keys, err := t.listOnce(ctx, c, tenant, kind)
		if problem := listProblem(keys, err); problem != "" {
			return nil, fmt.Errorf("%w: no keys of %s in tenant %q: %s; check --tenants, or pass %s",
				ErrUsage, kind, tenant, problem, flags)
		}
		later := connect.CodeOf(err) == connect.CodeUnavailable || errors.Is(err, client.ErrLimit)
		if !later || !connect.IsWireError(err) || time.Now().After(end) {
			return keys, err
		}
		select {
		case <-time.After(listRetry):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (t *Test) listOnce(ctx context.Context, c cluster, tenant,
	kind string) (keys []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, max(t.Timeout, listTimeout))
	defer cancel()
	for key, err := range c.Keys(ctx, tenant, kind) {
		if err != nil {
			return nil, err
		}
		if keys = append(keys, key); len(keys) == maxKeys {
			break
		}
	}
	return keys, nil
}

// listProblem returns why a working cluster has no keys for the test, or "".
func listProblem(keys []string, err error) string {
	e, _ := errors.AsType[*connect.Error](err)
	switch {
	case err == nil && len(keys) == 0:
		return "the list is empty"
	case errors.Is(err, client.ErrUnknownKind),
		errors.Is(err, client.ErrInvalid) && connect.IsWireError(err):
		return e.Message()
	}
	return ""
}
