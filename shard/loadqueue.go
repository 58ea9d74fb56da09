package shard

import (
	"cmp"
	"container/heap"
	"context"
	"sync"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// task asks a worker to do what is due for a tenant.
type task struct {
	tenant *tenant
	// from is the node from which a live tenant imports unlisted entries; nil: any other
	// task.
	from *Peer
	// importPass counts how often every possible holder was asked.
	importPass int
	ticket     uint16 // see [loadState]
	rank       rank
	reads      uint64 // recent reads of the tenant
	seq        uint64 // order of arrival
}

// rank orders the tasks of a queue, the lowest first.
type rank uint8

const (
	rankWaited rank = iota // the tenant is not live yet, or its callers miss
	rankLists
	rankSpare // lists that only other tenants have read
	rankItems // an import of entries that are in no list
)

// queue holds tasks for its workers, ordered by [tasks]. A tenant has one valid task, and
// one that it has replaced, so the number of active tenants bounds it.
type queue struct {
	ready chan struct{} // capacity 1: the queue is not empty

	mu    sync.Mutex
	tasks tasks
	seq   uint64
}

func newQueue() queue { return queue{ready: make(chan struct{}, 1)} }

func (q *queue) add(all ...task) {
	if len(all) == 0 {
		return
	}
	q.mu.Lock()
	for _, t := range all {
		q.seq++
		t.seq = q.seq
		heap.Push(&q.tasks, t)
	}
	q.mu.Unlock()
	wakeup.Poke(q.ready)
}

// process handles tasks until ctx ends. Several workers may run it.
func (q *queue) process(ctx context.Context, handle func(context.Context, task)) {
	for {
		select {
		case <-q.ready:
		case <-ctx.Done():
			return
		}
		for t, ok := q.take(); ok && ctx.Err() == nil; t, ok = q.take() {
			handle(ctx, t)
		}
	}
}

// take removes the first task. If there are more, it wakes another worker.
func (q *queue) take() (t task, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.tasks) == 0 {
		q.tasks = nil // free the memory of the largest backlog
		return task{}, false
	}
	t = heap.Pop(&q.tasks).(task)
	if len(q.tasks) > 0 {
		wakeup.Poke(q.ready)
	}
	return t, true
}

// tasks is a [heap.Interface]. Within a rank, the most read tenant comes first, and then the task
// that arrived first.
type tasks []task

func (t tasks) Len() int      { return len(t) }
func (t tasks) Swap(i, j int) { t[i], t[j] = t[j], t[i] }
func (t *tasks) Push(x any)   { *t = append(*t, x.(task)) }

func (t tasks) Less(i, j int) bool {
	a, b := &t[i], &t[j]
	return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(b.reads, a.reads),
		cmp.Compare(a.seq, b.seq)) < 0
}

func (t *tasks) Pop() any {
	last := len(*t) - 1
	popped := (*t)[last]
	(*t)[last] = task{}
	*t = (*t)[:last]
	return popped
}
