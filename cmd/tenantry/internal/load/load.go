package load

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

const (
	readers     = 8
	readTimeout = 2 * time.Second
)

// Traffic reads random keys.
type Traffic[K any] struct {
	// Rate is the number of reads per second, at least 1.
	Rate int
	// Keys must not be empty.
	Keys []K
	// Read reads one key. It must be safe for concurrent use.
	Read func(ctx context.Context, key K) (*tenantryv1.Freshness, error)

	mu     sync.Mutex
	counts Counts
}

// Counts are numbers of reads.
type Counts struct{ Reads, Fresh, FromMemory, Failed int }

// Run reads until ctx ends.
func (t *Traffic[K]) Run(ctx context.Context) {
	var running sync.WaitGroup
	for range readers {
		running.Go(func() {
			Every(ctx, readers*time.Second/time.Duration(t.Rate), func() { t.readOne(ctx) })
		})
	}
	running.Wait()
}

func (t *Traffic[K]) readOne(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	freshness, err := t.Read(ctx, t.Keys[rand.IntN(len(t.Keys))])
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts.Reads++
	if err != nil {
		t.counts.Failed++
		return
	}
	if freshness.GetState() == tenantryv1.Freshness_FRESH {
		t.counts.Fresh++
	}
	switch freshness.GetSource() {
	case tenantryv1.Freshness_MEMORY, tenantryv1.Freshness_EVENT:
		t.counts.FromMemory++
	}
}

// Take returns the counts since its last call.
func (t *Traffic[K]) Take() (c Counts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, t.counts = t.counts, Counts{}
	return c
}

// Every calls f at each interval until ctx ends.
func Every(ctx context.Context, interval time.Duration, f func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			f()
		case <-ctx.Done():
			return
		}
	}
}
