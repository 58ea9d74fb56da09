package origin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// Rows reads a kind from a database, in one snapshot. It calls row for each row of the tenant, or,
// unless key is empty, for those with this key. Doc is a JSON object, and is valid only during the
// call. An error of row ends the read and is returned.
//
// An error that the database has sent has the method SQLState() string in its chain. An error
// before the query has left wraps [ErrNoConnection].
type Rows func(ctx context.Context, tenant, key string,
	row func(key string, doc []byte) error) error

// ErrNoConnection means that a read got no connection to the database.
var ErrNoConnection = errors.New("no connection to the database")

// ErrPoolBusy comes beside [ErrNoConnection] if other reads had the open connections for too long.
// That says nothing about the database, so it counts for no breaker.
var ErrPoolBusy = errors.New("all open connections are busy")

// getRow is [Reader.Get] for a kind in a database.
func (r *Reader) getRow(ctx context.Context, rt guard.Route, k *kind,
	key string) (cache.Document, error) {
	q := &query{reader: r, kind: k, route: rt, key: key}
	err := q.run(ctx)
	if err != nil {
		return cache.Document{}, err
	}
	return q.docs[0], nil
}

// listRows is [Reader.List] for a kind in a database. The list is always one page: the cache
// would take a later page for a later read, and a later row may show that a key is ambiguous.
func (r *Reader) listRows(ctx context.Context, rt guard.Route, k *kind,
	page func([]cache.Document, time.Duration) error) (cache.ListResult, error) {
	q := &query{reader: r, kind: k, route: rt}
	err := q.run(ctx)
	if err != nil {
		return cache.ListResult{}, err
	}
	return cache.ListResult{PageSize: len(q.docs) + 1}, page(q.docs, 0)
}

// query is the read of an item or a list from a database. It implements [guard.Exchange].
type query struct {
	reader *Reader
	kind   *kind
	route  guard.Route
	key    string // empty for a list

	// Each attempt begins these again.
	progress guard.Progress
	docs     []cache.Document
	index    map[string]int       // in docs, by key
	further  map[int]*furtherRows // by index in docs
	bytes    *int64               // of all rows of the statement
}

func (q *query) run(ctx context.Context) error {
	switch {
	case q.kind.Batch == nil:
		return q.reader.database.Do(ctx, q.guarded(), q.attempt)
	case q.key == "":
		return q.kind.lists.run(ctx, q)
	}
	return q.kind.items.run(ctx, q)
}

// guarded describes the read to the guard.
func (q *query) guarded() guard.Read {
	return guard.Read{Route: q.route, Kind: q.kind.Name, Key: q.key, Exchange: q}
}

// Progress implements [guard.Exchange].
func (q *query) Progress() guard.Progress { return q.progress }

// Details implements [guard.Exchange].
func (q *query) Details() guard.Details { return guard.Details{Request: "query of " + q.kind.Name} }

func (q *query) begin(bytes *int64) {
	q.progress = guard.Progress{Connected: true}
	q.docs = nil
	q.index = make(map[string]int)
	q.further = make(map[int]*furtherRows)
	q.bytes = bytes
}

func (q *query) attempt(ctx context.Context) error {
	q.begin(new(int64))
	if err := q.kind.Rows(ctx, q.route.Tenant, q.key, q.add); err != nil {
		return q.classify(err)
	}
	return q.result()
}

// result completes the documents of a read that has all its rows, and returns its error.
func (q *query) result() error {
	q.progress.Answered = true
	for i, further := range q.further {
		q.docs[i] = q.sum(q.docs[i], further)
	}
	switch {
	case len(q.docs) == 0 && q.key != "":
		return cache.ErrAbsent
	case allUnusable(q.docs):
		return q.docs[0].Err
	}
	return nil
}

// add adds the document of a row. An unusable row costs only its own item.
func (q *query) add(key string, text []byte) error {
	q.progress.Answered = true
	if i, ok := q.index[key]; ok {
		return q.merge(i, q.parse(key, text))
	}
	if err := q.count(len(key) + len(text)); err != nil {
		return err
	}
	q.index[key] = len(q.docs)
	q.docs = append(q.docs, q.parse(key, text))
	return nil
}

// count counts the memory of a row.
func (q *query) count(bytes int) error {
	limit := q.reader.cfg.MaxListBytes
	*q.bytes += int64(bytes + rowBytes)
	if *q.bytes > limit {
		return fault(reasonOversized, "rows of over %d bytes", limit)
	}
	return nil
}

// furtherRows describes how the rows of an item differ from its first one.
type furtherRows struct {
	values          map[string]bool
	hasOtherVersion bool
}

// merge adds a further row to docs[i]. Equal values count once, with the highest version, because
// the order of rows may change from read to read. They take no memory, so only the timeout bounds
// them.
func (q *query) merge(i int, row cache.Document) error {
	doc := &q.docs[i]
	isEqual := slices.Equal(doc.Value, row.Value)
	switch {
	case doc.Err != nil && row.Err != nil:
		return nil //nolint:nilerr // an unusable row costs only its item
	case doc.Err != nil, row.Err != nil, !isEqual && q.kind.Sum == nil:
		*doc = q.ambiguous(doc.Key)
		delete(q.further, i)
		return nil //nolint:nilerr // as above
	}

	further := q.further[i]
	if further == nil {
		further = &furtherRows{values: make(map[string]bool)}
		q.further[i] = further
	}
	if row.Versioned != doc.Versioned || row.Version != doc.Version {
		further.hasOtherVersion = true
		doc.Versioned = true
		doc.Version = max(doc.Version, row.Version)
	}
	if isEqual || further.values[string(row.Value)] {
		return nil
	}
	further.values[string(row.Value)] = true
	return q.count(len(row.Value))
}

// sum returns the document of an item with all its rows.
func (q *query) sum(doc cache.Document, further *furtherRows) cache.Document {
	if len(further.values) == 0 {
		return doc
	}
	if further.hasOtherVersion { // one row may be the history of another
		return q.ambiguous(doc.Key)
	}
	values := slices.AppendSeq([]string{string(doc.Value)}, maps.Keys(further.values))
	sum, ok := q.kind.Sum(values)
	if !ok {
		return q.ambiguous(doc.Key)
	}
	if limit := q.reader.cfg.MaxBytes; int64(len(sum)) > limit {
		err := fault(reasonOversized, "rows add up to over %d bytes (key %.80q)", limit, doc.Key)
		return cache.Document{Key: doc.Key, Err: err}
	}
	doc.Value = sum
	return doc
}

func (q *query) ambiguous(key string) cache.Document {
	cause := &cache.AmbiguousError{Kind: q.kind.Name, Key: key}
	return cache.Document{Key: key, Err: fault(reasonMalformed, "%w", cause)}
}

// rowBytes is the memory of a row beyond its text.
const rowBytes = 128

func (q *query) parse(key string, text []byte) cache.Document {
	if err := checkKey(key); err != nil {
		return cache.Document{Err: fault(reasonMalformed, "%w", err)}
	}
	if limit := q.reader.cfg.MaxBytes; int64(len(text)) > limit {
		return cache.Document{
			Key: key, Err: fault(reasonOversized, "row over %d bytes (key %.80q)", limit, key),
		}
	}
	var doc cache.Document
	err := checkJSON(text, maxDepth)
	if err == nil {
		doc, err = q.kind.about(q.route.Tenant, key).parse(text)
	}
	if err != nil {
		doc.Err = fault(reasonMalformed, "%w (key %.80q)", err, key)
	}
	doc.Key = key
	return doc
}

// classify turns the errors of the database into faults. The guard does so for all others.
func (q *query) classify(err error) error {
	if errors.Is(err, ErrPoolBusy) {
		return &cache.FaultError{Reason: reasonThrottled, Err: err, Outage: true, NotSent: true}
	}
	sent, isSent := errors.AsType[serverError](err)
	if !isSent {
		q.progress.Connected = !errors.Is(err, ErrNoConnection)
		return err
	}
	cause := stateError{err, sent.SQLState()}
	if errors.Is(err, ErrNoConnection) && cause.state != tooManyConnections {
		q.progress.Connected = false
		return fault(guard.ReasonConnect, "%w", err)
	}
	q.progress.Answered = true
	if cause.state == queryCanceled || cause.state == lockNotAvailable {
		return fault(reasonTimeout, "%w", err)
	}
	return fault(reasonStatus, "%w", cause)
}

// serverError is in the chain of each error that the database has sent.
type serverError interface {
	error
	SQLState() string
}

func isCanceledByServer(err error) bool {
	sent, isSent := errors.AsType[serverError](err)
	return isSent && sent.SQLState() == queryCanceled
}

// Values of SQLSTATE.
const (
	tooManyConnections = "53300"
	lockNotAvailable   = "55P03"
	queryCanceled      = "57014"
)

// stateError is an error that the database has sent.
type stateError struct {
	error
	state string
}

var _ guard.Cause = stateError{}

func (e stateError) Unwrap() error { return e.error }

// Trouble implements [guard.Cause].
func (e stateError) Trouble() guard.Trouble {
	is := func(classes ...string) bool {
		return slices.ContainsFunc(classes, func(c string) bool { return strings.HasPrefix(e.state, c) })
	}
	switch {
	case is("42"): // a missing right, table, or column concerns all items, and is no outage
		return guard.Denied
	case is("08", "40", "53", "57"): // a connection, a deadlock, resources, a shutdown
		return guard.Unavailable
	case is("58", "XX"): // the system, or the server itself
		return guard.Broken
	}
	return guard.NoTrouble
}
