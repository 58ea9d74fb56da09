package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// untriedError means that a reload has kept the kinds, because it changes how one is read. The next
// reload voids it.
type untriedError struct {
	// inForce is the part of the reload that the node has applied.
	inForce *config.Config
	// try returns why a changed kind cannot serve, or nil.
	try func(context.Context) error
	// finish applies the rest.
	finish func()
}

func (*untriedError) Error() string { return "waiting for the origin" }

// kindError is the failure of a kind in a trial.
type kindError struct {
	kind string
	err  error
}

func (e *kindError) Error() string { return e.err.Error() }
func (e *kindError) Unwrap() error { return e.err }

// trialOf returns a function that tries the changed kinds of a reload, or nil if none needs that.
// All are the next kinds for the origin.
func (n *Node) trialOf(next, current *settings,
	all []origin.Kind) (func(context.Context) error, error) {
	queries := changedQueries(next.kinds, current.kinds)
	paths := changedPaths(next.kinds, current.kinds)
	if len(queries)+len(paths) == 0 || next.cfg.IsDev { // tests must not pass with an outdated kind
		return nil, nil //nolint:nilnil // nothing to try
	}
	reader, err := n.origin.ForTrial(all)
	if err != nil {
		return nil, err
	}
	service := &serviceTrial{node: n, reader: reader, next: next, current: current}
	return func(ctx context.Context) error {
		for _, k := range paths {
			if err := service.try(ctx, k); err != nil {
				return &kindError{k.Name(), fmt.Errorf("kind %s: %w", k.Name(), err)}
			}
		}
		return n.tryQueries(ctx, queries, current)
	}, nil
}

// changedQueries returns the kinds with a query that is not in force, or that read other columns.
func changedQueries(next, current *kinds.Set) (changed []*kinds.Kind) {
	for _, k := range next.Kinds() {
		before := current.Kind(k.Name())
		isSame := before != nil && before.Query() == k.Query() &&
			slices.Equal(before.DocumentMembers(), k.DocumentMembers())
		if k.Query() != "" && !isSame {
			changed = append(changed, k)
		}
	}
	return changed
}

// tryQueries returns the failure of the first kind that the node could not serve. Unusable items do
// not count if the current query has no usable one either.
func (n *Node) tryQueries(ctx context.Context, changed []*kinds.Kind, current *settings) error {
	timeout := current.cfg.Origin.Timeout
	for _, k := range changed {
		before := current.kinds.Kind(k.Name())
		err := n.database.Try(ctx, k, before, timeout)
		if errors.Is(err, postgres.ErrNoUsableItem) && before != nil && before.Query() != "" {
			errBefore := n.database.Try(ctx, before, k, timeout)
			if errors.Is(errBefore, postgres.ErrNoUsableItem) {
				continue
			}
		}
		if err != nil {
			place := filepath.Base(k.Place("postgres.query"))
			return &kindError{k.Name(), fmt.Errorf("%s: %w", place, err)}
		}
	}
	return nil
}

// problemOfQuery returns the first mistake of an invalid configuration that is in a query, or nil.
func problemOfQuery(err error) error {
	problems, ok := errors.AsType[*strictyaml.ProblemsError](err)
	if !ok {
		return nil
	}
	for _, p := range problems.All {
		if strings.HasSuffix(p.Key, ".postgres.query") {
			p.Place = filepath.Base(p.Place)
			return errors.New(p.String())
		}
	}
	return nil
}

// explainKeptKinds tells /readyz why a reload has kept the kinds. Nil means that none has.
func (n *Node) explainKeptKinds(cause error) {
	if cause == nil {
		n.keptKinds.set()
		return
	}
	awaited := "the new ones work"
	if failure, ok := errors.AsType[*kindError](cause); ok {
		awaited = "the new kind " + failure.kind + " works"
	}
	n.keptKinds.set("a reload keeps the old kinds until " + awaited + ": " + cause.Error())
}

// trial tries the kinds of a reload again and again. It has its own goroutine, so that an origin
// that hangs delays no other reload. The zero value is stopped.
type trial struct {
	results chan error // nil while it is stopped
	cancel  context.CancelFunc
	passed  func() // finishes the reload
	failure string // of the last try, also before a restart; "": none
}

// start begins a trial, which only stop ends. So a shutdown does not count as a result.
func (t *trial) start(ctx context.Context, try func(context.Context) error, passed func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	results := make(chan error)
	t.results = results
	t.cancel = cancel
	t.passed = passed
	go func() {
		defer close(results)
		for {
			began := time.Now()
			err := try(ctx)
			pause := pollInterval
			// Such a try may have scanned a large table, or read large lists.
			if errors.Is(err, postgres.ErrNobody) || errors.Is(err, errMisfit) {
				pause = max(pause, 10*time.Since(began))
			}
			results <- err
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			}
		}
	}()
}

// stop discards the results, and waits for the goroutine.
func (t *trial) stop() {
	if t.results == nil {
		return
	}
	t.cancel()
	for range t.results {
		continue
	}
	t.results = nil
}
