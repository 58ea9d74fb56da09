package demo

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/rpc/client"
)

const (
	fewReads       = 20  // per second, so that the console shows something
	trafficReads   = 200 // per second, with [Config.Report]
	reportInterval = 5 * time.Second
)

// sample returns a client of the sample origin, without nodes.
func (c *Cluster) sample() *load.Sample {
	return &load.Sample{
		Origin: c.Origin(), HTTP: &http.Client{Timeout: 2 * time.Second},
		Tenants: []string{"123"},
	}
}

// runTraffic runs until ctx ends.
func (c *Cluster) runTraffic(ctx context.Context) error {
	t := c.sample()
	defer t.HTTP.CloseIdleConnections()
	for _, n := range c.nodes {
		reader, err := client.New(client.Config{Nodes: []string{"http://" + n.RPC()}})
		if err != nil {
			return err
		}
		defer reader.Close()
		t.Nodes = append(t.Nodes, load.Node{Client: reader, Ready: n.Readiness})
	}
	for i := range c.cfg.Tenants {
		t.Tenants = append(t.Tenants, samplewrapper.TenantName(i+1))
	}
	reads := t.Traffic(fewReads)
	if c.cfg.Report != nil {
		reads.Rate, reads.Interval = trafficReads, reportInterval
		reads.Report = func(r *load.Result) { c.cfg.Report(r, t.Changes.Swap(0)) }
	}
	var running sync.WaitGroup
	running.Go(func() { reads.Run(ctx, load.Forever) })
	load.Every(ctx, time.Second, func() { t.Change(ctx) })
	running.Wait()
	return nil
}
