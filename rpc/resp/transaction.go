package resp

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/server"
)

// Bounds of the commands between MULTI and EXEC. For an MGET of 1,000 keys, a near cache may send
// 1,001.
const (
	maxQueued      = 2000
	maxQueuedBytes = 1 << 20
	// The memory of an argument and of a watched key, besides their text.
	argumentBytes, watchedBytes = 24, 200
)

// transaction is the keys of WATCH, and the commands after MULTI.
type transaction struct {
	w      *writer
	reads  *reader
	near   *nearCache
	memory *budget // see maxLargeBytes
	socket *server.Conn

	open    bool       // commands are queued
	spoiled bool       // a command was refused
	queue   [][][]byte // during EXEC, the commands that have not run yet
	watched map[request.Key]watchedEntry
	size    int
}

// watchedEntry is an entry as WATCH has found it.
type watchedEntry struct {
	state [2]uint64
	at    time.Time
}

func stateOf(a *cache.Answer) [2]uint64 {
	if a.Absent {
		return [2]uint64{}
	}
	return [2]uint64{a.Version, xxhash.Sum64(a.Value)}
}

func (t *transaction) multi([][]byte) error {
	if t.open {
		return redisError("ERR MULTI calls can not be nested")
	}
	t.open = true
	return nil
}

// enqueue copies a command, because its bytes will be overwritten.
func (t *transaction) enqueue(args [][]byte) error {
	text := bytes.Join(args, nil)
	if err := t.reserve(len(text) + len(args)*argumentBytes); err != nil {
		return err
	}
	copied := make([][]byte, len(args))
	for i, arg := range args {
		copied[i], text = text[:len(arg)], text[len(arg):]
	}
	t.queue = append(t.queue, copied)
	t.w.simple("QUEUED")
	return nil
}

func (t *transaction) reserve(size int) error {
	if len(t.queue) == maxQueued || t.size+size > maxQueuedBytes {
		return errorf("ERR limit exceeded: %d commands or %d bytes after MULTI", maxQueued,
			maxQueuedBytes)
	}
	if !t.memory.reserve(size, t.size+size) {
		t.socket.Report(LimitCommands)
		return redisError("TRYAGAIN limit exceeded: bytes of all transactions; retry in 1s")
	}
	t.size += size
	return nil
}

// exec passes the queued commands to execute.
func (t *transaction) exec(execute func(args [][]byte)) error {
	if !t.open {
		return redisError("ERR EXEC without MULTI")
	}
	defer t.end()
	if t.spoiled {
		return redisError("EXECABORT Transaction discarded because of previous errors.")
	}
	if len(t.watched) > 0 && t.hasChanged() {
		t.w.nullArray()
		return nil
	}
	t.open, t.w.nested, t.w.replyAt = false, true, len(t.w.buffer)
	for t.w.array(len(t.queue)); len(t.queue) > 0 && t.w.err == nil; {
		args := t.queue[0]
		t.queue = t.queue[1:]
		execute(args)
	}
	return nil
}

func (t *transaction) discard([][]byte) error {
	if !t.open {
		return redisError("ERR DISCARD without MULTI")
	}
	t.end()
	return nil
}

func (t *transaction) end() {
	t.memory.add(-t.size)
	t.open, t.spoiled, t.w.nested = false, false, false
	t.queue, t.watched, t.size = nil, nil, 0
}

// watch remembers the state of entries. A name that is not a key never changes.
func (t *transaction) watch(args [][]byte) error {
	if t.open {
		return redisError("ERR WATCH inside MULTI is not allowed")
	}
	if len(t.watched)+len(args[1:]) > maxKeys {
		return errKeys
	}
	var keys []request.Key
	var tenants []string
	size := 0
	for _, name := range args[1:] {
		if k, err := t.reads.server.entry(name); err == nil && t.watched[k].at.IsZero() {
			keys, tenants, size = append(keys, k), append(tenants, k.Tenant), size+len(name)+watchedBytes
		}
	}
	t.near.follow(tenants)
	items, err := t.reads.readKeys(keys, false)
	if err != nil {
		return err
	}
	if err := t.reserve(size); err != nil {
		return err
	}
	if t.watched == nil {
		t.watched = make(map[request.Key]watchedEntry)
	}
	for i, k := range keys {
		t.watched[k] = watchedEntry{stateOf(&items[i].Answer), time.Now()}
	}
	return nil
}

// hasChanged reports whether a watched entry may have changed. The tracker can be late, and a read
// misses a value that has changed back, so it asks both.
func (t *transaction) hasChanged() bool {
	keys := slices.Collect(maps.Keys(t.watched))
	items, err := t.reads.readKeys(keys, false)
	for i := range items {
		before := t.watched[keys[i]]
		if stateOf(&items[i].Answer) != before.state || t.near.tracker.changedSince(keys[i], before.at) {
			return true
		}
	}
	return err != nil
}

func (t *transaction) unwatch([][]byte) error {
	if !t.w.nested { // EXEC does it
		t.end()
	}
	return nil
}
