package shard

import (
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// blockingWriter accepts no page until resume is closed.
type blockingWriter struct{ resume chan struct{} }

func (w blockingWriter) Begin([]*cache.Kind, bool) error               { return nil }
func (w blockingWriter) Page(*cache.Kind, []cache.ExportedEntry) error { <-w.resume; return nil }

// Frozen receivers lose their slots, so that others can export. They get the rest when they
// resume.
func TestFrozenReceiversDoNotBlockExports(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.read("t", "cost", "a")
		f.wait(time.Second)
		d, _ := f.node.Definition("cost")
		export := func(to ExportWriter) error {
			_, err := f.node.Export(f.Context(), ExportRequest{Tenant: "t"}, []KindVersion{d}, 1, to)
			return err
		}
		frozen := blockingWriter{make(chan struct{})}
		var exports sync.WaitGroup
		for range maxExports {
			exports.Go(func() {
				if err := export(frozen); err != nil {
					t.Errorf("a receiver that resumed: %v", err)
				}
			})
		}
		f.wait(time.Second)
		start := time.Now()
		ready := blockingWriter{make(chan struct{})}
		close(ready.resume)
		if err := export(ready); err != nil || time.Since(start) > exportSlotTimeout {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
		close(frozen.resume)
		exports.Wait()
		if n := len(f.node.exportSlots); n > 0 {
			t.Errorf("%d slots are still in use", n)
		}
	})
}
