package resp

import (
	"bytes"
	"context"
	"slices"
	"strconv"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

func (rd *reader) mget(args [][]byte) error {
	items, err := rd.readNames(args[1:])
	if err != nil {
		return err
	}
	rd.w.array(len(items))
	for i := range items {
		if rd.w.value(&items[i].Answer); rd.w.isFull() { // so that no value is copied 1,000 times
			rd.w.flushPart()
		}
	}
	return nil
}

func (rd *reader) exists(args [][]byte) error {
	items, err := rd.readNames(args[1:])
	if err != nil {
		return err
	}
	found := slices.DeleteFunc(items, func(item dispatch.Item) bool { return item.Absent })
	rd.w.integer(int64(len(found)))
	return nil
}

// readNames reads and tracks the entries that a command names.
func (rd *reader) readNames(names [][]byte) (items []dispatch.Item, err error) {
	if len(names) > maxKeys {
		return nil, errKeys
	}
	keys, tenants := make([]request.Key, len(names)), make([]string, len(names))
	for i, name := range names {
		if keys[i], err = rd.server.entry(name); err != nil {
			return nil, err
		}
		tenants[i] = keys[i].Tenant
	}
	start := rd.near.prepare(slices.Compact(tenants)...)
	items, err = rd.readKeys(keys, !rd.near.on)
	for i := range items {
		rd.near.track(names[i], keys[i], &items[i].Result, start)
	}
	return items, err
}

// readKeys reads entries of any tenants. The error of one is the error of all.
func (rd *reader) readKeys(keys []request.Key,
	takesCopies bool) (items []dispatch.Item, err error) {
	if len(keys) == 0 {
		return nil, nil
	}
	batch := dispatch.Batch{
		Tenant: keys[0].Tenant, Len: len(keys), Key: func(i int) request.Key { return keys[i] },
	}
	if !takesCopies {
		batch.Bounds = func(int, request.Key) (b dispatch.Bounds, _ error) { return b.WithoutCopy(), nil }
	}
	rd.forget()
	room := rd.server.Responses.Track(rd.caller.ctx, 1)
	defer rd.w.hold(room)
	err = rd.w.wait(room, func(ctx context.Context) (err error) {
		items, err = rd.server.Dispatcher.ReadMany(ctx, batch)
		return err
	})
	for i := range items {
		if items[i].Err != nil {
			return nil, items[i].Err
		}
		if err := rd.refuseStale(keys[i].Kind, &items[i].Answer); err != nil {
			return nil, err
		}
	}
	return items, err
}

const usageOfMany = "write TENANTRY.AUTHORIZEMANY tenant user [SKIPCREDITS] [QUANTITY number] " +
	"[MAXAGE milliseconds] [ACCEPTSTALE milliseconds] [CURRENT] OPERATIONS operation ..."

// authorizeMany answers TENANTRY.AUTHORIZEMANY TENANT USER, its options, and OPERATIONS with their
// names.
func (rd *reader) authorizeMany(args [][]byte) error {
	q, operations, err := parseMany(args)
	if err != nil {
		return err
	}
	q.key.Tenant = rd.server.Requests.Names.Tenant(q.key.Tenant)
	rd.forget()
	room := rd.server.Responses.Track(rd.caller.ctx, 1)
	defer rd.w.hold(room)
	var all entitlement.Decision
	if err := rd.w.wait(room, func(ctx context.Context) (err error) {
		all, err = rd.server.Entitlements.AskMany(ctx, q.asked(rd.arrival), operations)
		return err
	}); err != nil {
		return err
	}
	rd.w.mapping(4)
	rd.w.text("results")
	rd.w.array(len(operations))
	verdicts := all.Each()
	for i, operation := range operations {
		v := &verdicts[i]
		rd.w.mapping(5 + rolePairs(v))
		rd.w.pair("operation", operation)
		rd.w.verdict(v)
		rd.w.role(v)
		if rd.w.isFull() {
			rd.w.flushPart()
		}
	}
	rd.w.freshness(all.Freshness.State, all.Freshness.Source, all.Freshness.Age)
	return nil
}

func parseMany(args [][]byte) (q query, operations []string, err error) {
	q.decides, q.key.Tenant = true, string(args[1])
	q.question = decision.Question{Type: decision.Authorize, User: string(args[2])}
	args = args[3:]
	end := slices.IndexFunc(args, func(arg []byte) bool { return is(arg, "OPERATIONS") })
	if end < 0 {
		return q, nil, request.InvalidField("options", usageOfMany)
	}
	for _, operation := range args[end+1:] {
		operations = append(operations, string(operation))
	}
	err = q.parseOptions(args[:end], usageOfMany)
	return q, operations, err
}

// defaultCount is the number of keys in a page of SCAN without COUNT. Redis has 10, but here each
// page costs a search.
const defaultCount = 100

var errScan = request.InvalidField("MATCH",
	"SCAN lists one kind of one tenant; write MATCH TENANT:KIND:*")

// scan answers SCAN CURSOR MATCH TENANT:KIND:* [COUNT N] [TYPE string].
func (rd *reader) scan(args [][]byte) error {
	cursor, ok := parseInt(args[1])
	if !ok || cursor < 0 {
		return redisError("ERR invalid cursor")
	}
	var pattern []byte
	count := int64(defaultCount)
	for option := range slices.Chunk(args[2:], 2) {
		switch value := option[len(option)-1]; {
		case is(option[0], "MATCH"):
			pattern = value
		case is(option[0], "COUNT"):
			count, ok = parseInt(value)
		default:
			ok = is(option[0], "TYPE") && is(value, "string")
		}
		if !ok || count < 1 || len(option) == 1 {
			return errSyntax
		}
	}
	k, err := rd.server.entry(pattern)
	if err != nil || k.Key != "*" {
		return errScan
	}
	prefix := string(bytes.TrimSuffix(pattern, []byte("*")))
	return rd.scanKind(k, uint64(cursor), int(min(count, dispatch.MaxKeys)), prefix)
}

func (rd *reader) scanKind(k request.Key, cursor uint64, count int, prefix string) error {
	var keys []string
	if err := rd.w.wait(rd.caller.ctx, func(ctx context.Context) (err error) {
		if err = rd.server.Dispatcher.Admit(ctx, k.Tenant, 1); err == nil {
			keys, cursor, err = rd.server.Dispatcher.Keys(ctx, k.Tenant, k.Kind, cursor, count)
		}
		return err
	}); err != nil {
		return err
	}
	rd.w.array(2)
	rd.w.text(strconv.FormatUint(cursor, 10))
	rd.w.array(len(keys))
	for _, key := range keys {
		rd.w.text(prefix + key)
	}
	return nil
}
