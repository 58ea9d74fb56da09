package cache

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"
)

// A concurrent reader never misses a key that is present and never sees parts of two values.
func TestConcurrentReadersSeeConsistentEntries(t *testing.T) {
	f := newFixture(t, nil)
	f.cost.ConfirmAfter = 0
	f.tenant.BeginGeneration()
	const keys = 200
	var writes atomic.Uint64
	set := func(i int) {
		v := writes.Add(1)
		f.set(fmt.Sprint("k", i%keys), fmt.Sprintf("%d-%d", v, v), v)
	}
	for i := range keys {
		set(i)
	}
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				set(i)
				f.set(fmt.Sprint("other", i%5000), "1", uint64(i)) // makes the table grow
			}
		}
	})
	for i := range 200_000 {
		key := fmt.Sprint("k", i%keys)
		e := f.entry(f.cost, key)
		if e == nil || string(e.Value()) != fmt.Sprintf("%d-%d", e.Version, e.Version) {
			t.Fatalf("the entry of %s is %v", key, e)
		}
	}
	close(stop)
	running.Wait()
	f.checkCharges()
}

// Each tenant has a store for each kind, and the next size of the allocator is 416 bytes.
func TestStoreStaysSmall(t *testing.T) {
	if size := unsafe.Sizeof(store{}); size > 384 {
		t.Errorf("a store has %d bytes, want at most 384", size)
	}
}
