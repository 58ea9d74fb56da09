package cache

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"pgregory.net/rapid"
)

// fence waits until all messages that were published before have been applied. It returns the
// generation before the wait, and false if there was a doubt.
func (n *simNode) fence() (generation uint64, ok bool) {
	passed := make(chan struct{})
	n.mu.Lock()
	n.proveCommits()
	generation, ok = n.tenant.Generation(), n.connected
	if ok {
		n.inbox = append(n.inbox, message{due: time.Now(), fence: passed})
	}
	n.mu.Unlock()
	if !ok {
		return 0, false
	}
	select {
	case <-passed:
		return generation, n.tenant.Generation() == generation
	case <-time.After(3 * time.Second):
		return 0, false
	}
}

var errInterrupted = errors.New("the export was interrupted")

// simHandoff is a random handoff between two nodes.
type simHandoff struct {
	kinds                       []*Kind
	requestTime, pageTime, rest time.Duration // latencies of the request, each page, and the end
	lastPage                    int           // fails at this page; 0 means that no page fails
	inconsistent                bool          // the exporter cannot rule out a doubt
}

func (n *simNode) randomHandoff() (h simHandoff) {
	for _, k := range n.cache.cfg.Kinds {
		if rapid.IntRange(0, 3).Draw(n.r, k.Name) > 0 {
			h.kinds = append(h.kinds, k)
		}
	}
	latency := rapid.SampledFrom(latencies)
	h.requestTime = latency.Draw(n.r, "request time")
	h.pageTime = latency.Draw(n.r, "page time")
	h.rest = latency.Draw(n.r, "time of the end")
	h.lastPage = max(0, rapid.IntRange(-9, 4).Draw(n.r, "last page"))
	h.inconsistent = rapid.IntRange(0, 9).Draw(n.r, "inconsistent") == 0
	return h
}

// importFrom starts a random import from another node.
func (n *simNode) importFrom(from *simNode) {
	h := n.randomHandoff()
	pull := func(keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
		return h.export(from, keep)
	}
	n.running.Go(func() { _ = n.tenant.Import(context.Background(), h.kinds, pull) })
}

func (h *simHandoff) export(from *simNode,
	keep func(*Kind, []ExportedEntry) error) (ExportResult, error) {
	time.Sleep(h.requestTime)
	generation, ok := from.fence()
	if !ok {
		return ExportResult{}, errInterrupted
	}
	pages := 0
	sendPage := func(k *Kind, page []ExportedEntry) error {
		if pages++; pages == h.lastPage {
			return errInterrupted
		}
		sent := slices.Clone(page)
		for i := range sent {
			sent[i].Value = bytes.Clone(sent[i].Value)
		}
		time.Sleep(h.pageTime)
		return keep(k, sent)
	}
	result, err := from.tenant.Export(h.kinds, generation, 1, sendPage)
	time.Sleep(h.rest)
	if h.inconsistent {
		result.Consistent = false
	}
	return result, err
}
