package resp

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

var errKey = request.InvalidField("key",
	"write TENANT:KIND:KEY, such as 123:role:sales-manager")

// parseKey parses TENANT:KIND:KEY. The tenant may stand in braces.
func parseKey(name []byte) (k request.Key, err error) {
	tenant, rest, _ := strings.Cut(string(name), ":")
	var ok bool
	if k.Kind, k.Key, ok = strings.Cut(rest, ":"); !ok {
		return k, errKey
	}
	k.Tenant = withoutBraces(tenant)
	return k, k.Validate("key")
}

func withoutBraces(tenant string) string {
	if inner, ok := strings.CutPrefix(tenant, "{"); ok {
		if inner, ok := strings.CutSuffix(inner, "}"); ok {
			return inner
		}
	}
	return tenant
}

// read returns an entry for a command with one key. If it is not in memory, read also reads what
// the following commands name.
func (c *conn) read(name []byte) (dispatch.Result, error) {
	k, err := parseKey(name)
	if err != nil {
		return dispatch.Result{}, err
	}
	res, start, err := c.readEntry(k)
	if err == nil && c.tracking.tracks() && c.tracking.covers(name) {
		c.tracker.add(c, k, string(name), &res, start)
	}
	return res, err
}

// readEntry returns an entry and, if the client has a near cache, a time before it was read.
func (c *conn) readEntry(k request.Key) (res dispatch.Result, start time.Time, err error) {
	r := c.reads.byKey[k]
	if r == nil || r.used { // otherwise readMany has admitted it
		if err := c.Dispatcher.Admit(c.caller, k.Tenant, 1); err != nil {
			return res, start, err
		}
	}
	if r != nil {
		return r.use()
	}
	if c.tracking.tracks() {
		c.follow(k.Tenant)
		start = time.Now()
	}
	if res, ok := c.Dispatcher.ReadSmall(k); ok {
		return res, start, nil
	}
	c.readMany(k)
	return c.reads.byKey[k].use()
}

// follow follows the changes of tenants. The first time it waits a little, so that a near cache can
// keep the next value.
func (c *conn) follow(tenants ...string) {
	for _, tenant := range tenants {
		f, isNew := c.tracker.follow(tenant)
		if !isNew {
			continue
		}
		_ = c.wait(func(context.Context) error {
			select {
			case <-f.ready:
			case <-time.After(firstProofTimeout - time.Since(f.created)):
			}
			return nil
		})
	}
}

const (
	// maxAhead bounds the reads of one connection at the same time.
	maxAhead = 256
	// maxFollowing bounds the commands that are searched for them.
	maxFollowing = 2000
)

// readMany reads an entry, and at the same time those of the following commands. Otherwise a
// connection that many callers share would wait for the origin or for another node once per
// command.
func (c *conn) readMany(first request.Key) {
	start := time.Now()
	reads := []*read{{key: first, start: start}}
	c.reads.add(reads[0])
	readers, call := c.track(c.caller)
	defer call.Release()
	for k := range c.following() {
		if c.reads.byKey[k] != nil ||
			request.AuthorizeTenant(c.caller, k.Tenant, auth.ScopeRead) != nil {
			continue // its own command reports the error
		}
		if len(reads) == maxAhead || dispatch.ReserveReaders(readers, first.Tenant, 1) == 0 {
			break
		}
		r := &read{key: k, start: start}
		if r.err = c.Dispatcher.Admit(c.caller, k.Tenant, 1); r.err == nil {
			reads = append(reads, r)
		}
		c.reads.add(r)
	}
	_ = c.wait(func(ctx context.Context) error { // each read has its error
		var others sync.WaitGroup
		for _, r := range reads[1:] {
			others.Go(func() { c.readOne(ctx, r) })
		}
		c.readOne(ctx, reads[0])
		others.Wait()
		return nil
	})
}

func (c *conn) readOne(ctx context.Context, r *read) {
	defer request.Recover(func(err error) { r.err = err })
	ctx, r.call = c.track(ctx)
	r.result, r.err = c.Dispatcher.Read(ctx, r.key, dispatch.Bounds{})
}

// track returns the context of a read whose value counts until it has been sent. Without a limit,
// it returns no call.
func (c *conn) track(ctx context.Context) (context.Context, *dispatch.TrackedCall) {
	if c.Responses == nil {
		return ctx, nil
	}
	call := c.Responses.Track(ctx, 1)
	return call, call
}

// following yields the keys of the following commands that read one entry, as far as they have
// arrived.
func (c *conn) following() func(yield func(request.Key) bool) {
	return func(yield func(request.Key) bool) {
		visit := func(args [][]byte) bool {
			cmd := c.find(nil, args[0])
			if cmd == nil || cmd.flags&single == 0 || len(args) != 2 {
				return true
			}
			k, err := parseKey(args[1])
			return err != nil || yield(k)
		}
		for _, args := range c.reads.queued {
			if !visit(args) {
				return
			}
		}
		var p parser
		var args [][]byte
		rest := c.in.data[c.in.done:]
		for range maxFollowing {
			var size int
			var err error
			if args, size, err = p.next(rest, args); err != nil || size == 0 ||
				len(args) > 0 && !visit(args) {
				return
			}
			rest = rest[size:]
		}
	}
}

// read is a read of one entry that waited.
type read struct {
	key    request.Key
	start  time.Time
	result dispatch.Result
	err    error
	call   *dispatch.TrackedCall // nil: its value does not count
	used   bool
}

func (r *read) use() (res dispatch.Result, start time.Time, err error) {
	r.used = true
	return r.result, r.start, r.err
}

// readAhead has the entries that were read for commands that have not run yet.
type readAhead struct {
	byKey  map[request.Key]*read
	queued [][][]byte // the rest of a transaction in progress
	// reserved are the calls whose values are in the replies.
	reserved []*dispatch.TrackedCall
}

func (a *readAhead) add(r *read) {
	if a.byKey == nil {
		a.byKey = make(map[request.Key]*read)
	}
	a.byKey[r.key] = r
}

// reserve counts the value of a call, which may be nil, until the replies have been sent.
func (a *readAhead) reserve(call *dispatch.TrackedCall) {
	if call != nil {
		a.reserved = append(a.reserved, call)
	}
}

// release forgets the values that the client has got.
func (a *readAhead) release() {
	for _, call := range a.reserved {
		call.Release()
	}
	a.reserved = a.reserved[:0]
}

// clear forgets the entries. Their values count until the next release.
func (a *readAhead) clear() {
	for _, r := range a.byKey {
		a.reserve(r.call)
	}
	a.byKey = nil
}

func (c *conn) get(args [][]byte) error {
	res, err := c.read(args[1])
	switch {
	case err != nil:
		c.fail(err)
	case res.Absent:
		c.null()
	default:
		c.bytes(res.Value)
	}
	return nil
}

func (c *conn) strlen(args [][]byte) error {
	if res, err := c.read(args[1]); err != nil {
		c.fail(err)
	} else {
		c.integer(int64(len(res.Value)))
	}
	return nil
}

func (c *conn) typeOf(args [][]byte) error {
	switch res, err := c.read(args[1]); {
	case err != nil:
		c.fail(err)
	case res.Absent:
		c.simple("none")
	default:
		c.simple("string")
	}
	return nil
}

func (c *conn) pttl(args [][]byte) error { return c.replyTTL(args[1], time.Millisecond) }

func (c *conn) ttl(args [][]byte) error { return c.replyTTL(args[1], time.Second) }

// replyTTL replies with the time until a near cache must ask again, and -2 for an absent item. A
// near cache must not keep a value that is not fresh.
func (c *conn) replyTTL(name []byte, unit time.Duration) error {
	switch res, err := c.read(name); {
	case err != nil:
		c.fail(err)
	case res.Absent:
		c.integer(-2)
	case res.State != cache.Fresh:
		c.integer(0)
	default:
		c.integer(int64(res.TTL / unit))
	}
	return nil
}

func (c *conn) mget(args [][]byte) error {
	results, err := c.readBatch(args[1:])
	if err != nil {
		c.fail(err)
		return nil
	}
	c.array(len(results))
	for _, r := range results {
		if r.GetError() != nil {
			c.null()
		} else {
			c.bytes(r.GetValue())
		}
		if len(c.buffer) >= flushBytes { // so that a value is not copied 1,000 times
			if err := c.flushPart(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *conn) exists(args [][]byte) error {
	results, err := c.readBatch(args[1:])
	if err != nil {
		c.fail(err)
		return nil
	}
	found := 0
	for _, r := range results {
		if r.GetError() == nil {
			found++
		}
	}
	c.integer(int64(found))
	return nil
}

// maxKeys is the largest number of keys in a command.
const maxKeys = 1000

// readBatch reads entries of any tenants, each tenant in one batch. Absent items are results with
// an error. Any other error is the error of all.
func (c *conn) readBatch(names [][]byte) ([]*tenantryv1.BatchGetResult, error) {
	if len(names) > maxKeys {
		return nil, request.InvalidField("keys", "more than 1000")
	}
	first, err := parseKey(names[0])
	if err == nil {
		err = request.AuthorizeTenant(c.caller, first.Tenant, auth.ScopeRead)
	}
	if err != nil {
		return nil, err
	}
	work, call := c.track(c.caller) // counts toward the first tenant
	c.reads.reserve(call)
	if err := dispatch.ReserveItems(work, first.Tenant, len(names)); err != nil {
		return nil, err
	}
	if c.tracking.tracks() {
		return c.readTracked(names)
	}
	batches, err := groupByTenant(names)
	if err != nil {
		return nil, err
	}
	results := make([]*tenantryv1.BatchGetResult, len(names))
	err = c.wait(func(ctx context.Context) (err error) {
		dispatch.Parallel(work, first.Tenant, len(batches),
			func(i int) { c.readTenant(ctx, batches[i], results) })
		for _, b := range batches {
			c.reads.reserve(b.call)
			err = cmp.Or(err, b.err)
		}
		return err
	})
	return results, err
}

// readTracked is readBatch for a client with a near cache. It reads each entry like a command of
// its own, which says more about the answer than a batch.
func (c *conn) readTracked(names [][]byte) ([]*tenantryv1.BatchGetResult, error) {
	queued := c.reads.queued
	defer func() { c.reads.queued = queued }()
	commands := make([][][]byte, len(names))
	for i, name := range names {
		commands[i] = [][]byte{[]byte("GET"), name}
	}
	results := make([]*tenantryv1.BatchGetResult, len(names))
	for i, name := range names {
		c.reads.queued = commands[i+1:]
		res, err := c.read(name)
		if err != nil {
			return nil, err
		}
		if results[i] = (&tenantryv1.BatchGetResult{Value: res.Value}); res.Absent {
			results[i].Error = &tenantryv1.BatchGetError{Code: connect.CodeNotFound.String()}
		}
	}
	return results, nil
}

// batch has the entries of one tenant in a command.
type batch struct {
	request tenantryv1.BatchGetRequest
	places  []int // of the results
	call    *dispatch.TrackedCall
	err     error
}

func groupByTenant(names [][]byte) (all []*batch, err error) {
	byTenant := make(map[string]*batch)
	for i, name := range names {
		k, err := parseKey(name)
		if err != nil {
			return nil, err
		}
		b := byTenant[k.Tenant]
		if b == nil {
			b = &batch{request: tenantryv1.BatchGetRequest{Tenant: k.Tenant}}
			byTenant[k.Tenant], all = b, append(all, b)
		}
		b.request.Items = append(b.request.Items, &tenantryv1.BatchGetItem{Kind: k.Kind, Key: k.Key})
		b.places = append(b.places, i)
	}
	return all, nil
}

func (c *conn) readTenant(ctx context.Context, b *batch, results []*tenantryv1.BatchGetResult) {
	defer request.Recover(func(err error) { b.err = err })
	ctx, b.call = c.track(ctx)
	res, err := c.Entries.BatchGet(ctx, &b.request)
	if err != nil {
		b.err = err
		return
	}
	for i, r := range res.GetResults() {
		results[b.places[i]] = r
		if e := r.GetError(); e != nil && e.GetCode() != connect.CodeNotFound.String() {
			b.err = request.FromBatch(e)
		}
	}
}
