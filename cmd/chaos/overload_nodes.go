package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/overload"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

const (
	// A node starts after beforeJoin of load, which then goes on for afterJoin.
	beforeJoin = 5 * time.Second
	afterJoin  = 20 * time.Second
	// joinPeak is the load of a join during a peak, in capacities of the old nodes.
	joinPeak = 2

	// A cold start gets coldRate requests a second for each core of quota. Under that load, nodes of
	// 0.8.0 lose next to nothing in plaintext, and a fifth with TLS.
	coldRate    = 700
	coldTenants = 40
	coldFor     = 15 * time.Second
	// connsPerPair is the most connections that one node should have to another. It needs three,
	// and a dial may open a spare for a moment.
	connsPerPair = 4
)

// clusterConfig has enough tenants for each pair of nodes to share some.
func (t *overloadTrial) clusterConfig(name string, nodes int) overload.Config {
	cfg := t.config(name, nodes)
	cfg.Tenants, cfg.Items = 200, 2
	return cfg
}

// joined is the outcome of a load during which a node has joined.
type joined struct {
	*overload.Result

	capacity    float64       // of the old nodes
	took        time.Duration // until all had the same ring
	connections cell
}

// join adds a fourth node under a multiple of the capacity of three.
func (t *overloadTrial) join(ctx context.Context, name string, factor float64) (*joined, error) {
	bed, err := startWarm(ctx, t.clusterConfig(name, 3))
	if err != nil {
		return nil, err
	}
	defer bed.Close()
	testbed.Sleep(ctx, rereadTime)
	way := t.waysOr(overload.HTTP1())[0]
	var j joined
	j.capacity, err = t.capacity(ctx, bed, way)
	if err != nil {
		return nil, err
	}
	pool := bed.NewPool(way, t.timeout)
	defer pool.Close()
	if err := pool.Connect(ctx); err != nil {
		return nil, err
	}

	stopCounting := countConnections(ctx, bed)
	var load sync.WaitGroup
	phase := overload.Phase{Rate: factor * j.capacity, For: beforeJoin + afterJoin}
	load.Go(func() { j.Result = pool.Offer(ctx, phase) })
	testbed.Sleep(ctx, beforeJoin)
	began := time.Now()
	if _, err = bed.AddNode(ctx); err == nil {
		err = bed.AwaitWholeRing(ctx)
	}
	j.took = time.Since(began)
	load.Wait()
	var uncounted error
	j.connections, uncounted = stopCounting()
	return &j, errors.Join(err, uncounted, ctx.Err())
}

func playJoin(ctx context.Context, t *overloadTrial) error {
	j, err := t.join(ctx, "join", 0.5)
	if err != nil {
		return err
	}
	t.record("join", j.Result,
		measured("capacity", math.Round(j.capacity)),
		measured("joined s", j.took.Seconds()).atMost(afterJoin.Seconds()),
		measured("lost %", j.Total().LostPercent()).atMost(0.1),
		j.connections)
	return nil
}

func playJoinInPeak(ctx context.Context, t *overloadTrial) error {
	j, err := t.join(ctx, "peak-join", joinPeak)
	if err != nil {
		return err
	}
	const end = beforeJoin + afterJoin
	before := j.ServedRate(time.Second, beforeJoin)
	after := j.ServedRate(end-beforeJoin, end)
	t.record("peak-join", j.Result,
		measured("capacity", math.Round(j.capacity)),
		measured("joined s", j.took.Seconds()).atMost((afterJoin - beforeJoin).Seconds()),
		measured("served/s before", math.Round(before)),
		measured("served/s after", math.Round(after)).atLeast(math.Round(max(before, j.capacity))),
		j.connections)
	return nil
}

// playColdStarts compares a protected cluster with one in plaintext.
func playColdStarts(ctx context.Context, t *overloadTrial) error {
	plain, err := t.coldStart(ctx, "cold plaintext", true)
	if err != nil {
		return err
	}
	t.record("cold plaintext", plain.Result, plain.lost, plain.reads, plain.connections)
	protected, err := t.coldStart(ctx, "cold protected", false)
	if err != nil {
		return err
	}
	// Two runs of the same cluster differ by these margins.
	t.record("cold protected", protected.Result, protected.lost.atMost(plain.lost.value+1),
		protected.reads.atMost(math.Round(1.1*plain.reads.value)), protected.connections)
	return nil
}

// started is the outcome of a cold start.
type started struct {
	*overload.Result

	lost, reads, connections cell
}

func (t *overloadTrial) coldStart(ctx context.Context, name string,
	isPlaintext bool) (*started, error) {
	const nodes = 5
	cfg := t.clusterConfig(name, nodes)
	cfg.Tenants = coldTenants
	cfg.Plaintext = isPlaintext
	bed, err := overload.Start(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	defer bed.Close()
	pool := bed.NewPool(t.waysOr(overload.HTTP1())[0], t.timeout)
	defer pool.Close()

	stopCounting := countConnections(ctx, bed)
	began := bed.Log.Now()
	load := overload.Phase{Rate: coldRate * nodes * t.quota, For: coldFor}
	s := &started{Result: pool.Offer(ctx, load)}
	lists, items, _ := bed.Origin.Requests(began, bed.Log.Now())
	s.lost = measured("lost %", s.Total().LostPercent())
	s.reads = measured("origin reads", lists+items)
	s.connections, err = stopCounting()
	return s, errors.Join(err, ctx.Err())
}

// countConnections samples the connections between nodes until stop, which returns the most.
func countConnections(ctx context.Context, bed *overload.Bed) (stop func() (cell, error)) {
	ctx, cancel := context.WithCancel(ctx)
	var most int
	var err error
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for err == nil && testbed.Sleep(ctx, 500*time.Millisecond) {
			var open int
			open, _, err = bed.Connections()
			most = max(most, open)
		}
	})
	return func() (cell, error) {
		cancel()
		sampling.Wait()
		nodes := len(bed.Running())
		return measured("connections", most).atMost(float64(connsPerPair * nodes * (nodes - 1))), err
	}
}
