package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/library"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
)

// Readers read through all nodes, as behind a load balancer.
type Readers struct {
	Log     *history.Log
	Origin  *origin.Origin
	Cluster *testbed.Cluster
	// Tenant returns the tenant to read next.
	Tenant func(*rand.Rand) string
	// Timeout limits a request; 0 means 1.5 s. A decision gets twice that, or DecisionTimeout if
	// that is longer.
	Timeout, DecisionTimeout time.Duration
	// Count is the number of readers. Each sends one request at a time.
	Count int
	// PerSecond is the number of requests of all readers per second. A batch is one request.
	PerSecond float64
	// Copies is the number of reads per second through near caches, in addition to the others; 0 means
	// none. CopiedTenant returns a tenant for them.
	Copies       float64
	CopiedTenant func(*rand.Rand) string
	// Decisions is the number of calls of Authorize per second, in addition. So is HotDecisions, for
	// the tenants of CopiedTenant.
	Decisions, HotDecisions float64
	// HotReads is the number of further requests per second for entries of those tenants.
	HotReads float64
	// MeetsPrevious leaves out the options that the previous release rejects.
	MeetsPrevious bool
	// Reconnects is for a Service, whose pods end without notice. After a failed decision, the caller
	// opens a new connection. It repeats the call once if the connection had ended.
	Reconnects bool
	// ProofTTL, Bound, and MaxLag are the settings of the nodes.
	ProofTTL, Bound, MaxLag time.Duration

	onlyKeys []string // of the users and operations of decisions; nil means all
}

// readTimeout is short, so that few requests wait for a node that is stopped.
const readTimeout = 1500 * time.Millisecond

// batchSize is the number of entries in a batch.
const batchSize = 24

// Run reads until ctx ends.
func (r *Readers) Run(ctx context.Context, seed uint64) {
	entries := r.Origin.Entries()
	var wg sync.WaitGroup
	for n := range r.Count {
		one := r.newReader(history.Protocol(n%4), rand.New(rand.NewPCG(seed, uint64(n)+100)), entries)
		wg.Go(func() { one.run(ctx, r.PerSecond/float64(r.Count), one.readEntries) })
	}
	if r.Decisions > 0 {
		for n := range deciders {
			wg.Go(func() { r.runDecider(ctx, n, rand.New(rand.NewPCG(seed, uint64(n)+1e5)), entries) })
		}
	}
	if r.HotDecisions > 0 {
		hot := *r
		hot.Tenant = r.CopiedTenant
		hot.Decisions = r.HotDecisions
		hot.onlyKeys = []string{"k0", "k1", "k2"} // so that copies get hits between two restarts
		for n := range deciders {
			wg.Go(func() { hot.runDecider(ctx, n, rand.New(rand.NewPCG(seed, uint64(n)+2e5)), entries) })
		}
	}
	if r.HotReads > 0 {
		for n := range hotReaders {
			wg.Go(func() { r.runHotReader(ctx, n, rand.New(rand.NewPCG(seed, uint64(n)+3e5)), entries) })
		}
	}
	if r.Copies > 0 {
		wg.Go(func() { r.runCopies(ctx, seed, entries) })
	}
	wg.Wait()
}

// reader sends requests over one protocol.
type reader struct {
	*Readers
	protocol history.Protocol
	current  bool // all requests ask for current answers
	hot      bool // see [history.Read.Hot]
	inScene  bool // see [history.Decision.InScene]
	timeout  time.Duration
	rand     *rand.Rand
	entries  map[string][]int32 // by tenant
	http     *http.Client
	options  []connect.ClientOption
	clients  map[string]tenantryv1connect.CacheServiceClient // by the node's URL
	answers  []pastAnswer                                    // a ring
	next     int                                             // in answers
	reads    []history.Read                                  // not in the history yet
}

// pastAnswer is an answer whose token a later request may contain.
type pastAnswer struct {
	entry           int32
	number, version uint32
	token           []byte
}

// maxAnswers is the number of past answers that a reader keeps.
const maxAnswers = 64

func (r *Readers) newReader(protocol history.Protocol, random *rand.Rand,
	entries map[string][]int32) *reader {
	transport := &http.Transport{DisableCompression: true}
	one := &reader{
		Readers: r, protocol: protocol, rand: random, entries: entries,
		timeout: cmp.Or(r.Timeout, readTimeout),
		http:    r.Cluster.NewClient(transport),
		options: []connect.ClientOption{connect.WithAcceptCompression("gzip", nil, nil)},
		clients: make(map[string]tenantryv1connect.CacheServiceClient),
		answers: make([]pastAnswer, maxAnswers),
	}
	if one.protocol == history.GRPC {
		transport.Protocols = new(http.Protocols)
		transport.Protocols.SetHTTP2(true)
		transport.Protocols.SetUnencryptedHTTP2(true)
		one.options = append(one.options, connect.WithGRPC())
	}
	return one
}

// flushInterval is the longest time that completed reads wait until the history has them.
const flushInterval = 100 * time.Millisecond

// request sends a request and records its reads in the reader.
type request func(ctx context.Context, node *testbed.Node, tenant string)

func (r *reader) run(ctx context.Context, perSecond float64, send request) {
	defer r.http.CloseIdleConnections()
	interval := time.Duration(float64(time.Second) / perSecond)
	next, flushed := r.Log.Now()+time.Duration(r.rand.Int64N(int64(interval))), r.Log.Now()
	for testbed.Sleep(ctx, next-r.Log.Now()) {
		r.read(ctx, send)
		now := r.Log.Now()
		if len(r.reads) >= 64 || now-flushed > flushInterval {
			r.Log.Append(r.reads)
			r.reads, flushed = r.reads[:0], now
		}
		next = max(next+interval, now-interval)
	}
	r.Log.Append(r.reads)
}

// read sends one request.
func (r *reader) read(parent context.Context, send request) {
	sent := r.Log.Now() // before the timeout begins, so that a stall in between can excuse it
	ctx, cancel := context.WithTimeout(parent, r.timeout)
	defer cancel()
	tenant, node, before := r.Tenant(r.rand), r.chooseNode(), len(r.reads)
	send(ctx, node, tenant)
	for i := range r.reads[before:] {
		r.reads[before+i].Sent, r.reads[before+i].Node = sent, uint8(node.Number)
	}
	if parent.Err() != nil {
		r.reads = r.reads[:before] // the run ended and canceled the request
	}
}

func (r *reader) readEntries(ctx context.Context, node *testbed.Node, tenant string) {
	entries := r.entries[tenant]
	switch r.protocol {
	case history.REST:
		r.get(ctx, node, tenant, entries[r.rand.IntN(len(entries))])
	case history.Batch:
		reads := make([]history.Read, batchSize)
		for i := range reads {
			reads[i] = r.newRead(entries[r.rand.IntN(len(entries))], r.rand.IntN(4) == 0)
		}
		r.callBatch(ctx, node, tenant, reads)
	default:
		r.call(ctx, node, entries)
	}
}

// staleRouting is the share of requests, one in this many, that go to any node. A load balancer
// needs a while to notice that a node left.
const staleRouting = 8

func (r *reader) chooseNode() *testbed.Node {
	nodes := r.Cluster.Nodes()
	if r.rand.IntN(staleRouting) > 0 {
		if running := r.Cluster.Running(); len(running) > 0 {
			nodes = running
		}
	}
	return nodes[r.rand.IntN(len(nodes))]
}

func (r *reader) client(n *testbed.Node) tenantryv1connect.CacheServiceClient {
	if r.clients[n.URL] == nil {
		r.clients[n.URL] = tenantryv1connect.NewCacheServiceClient(r.http, n.URL, r.options...)
	}
	return r.clients[n.URL]
}

// newRead returns the record of a request. Some have a max_age or a min_version.
func (r *reader) newRead(entry int32, constrained bool) history.Read {
	q := history.Read{Entry: entry, Protocol: r.protocol, MaxAge: history.NoMaxAge, Current: r.current}
	q.Hot = r.hot
	if !constrained {
		return q
	}
	switch n := r.rand.IntN(100); {
	case n < 8:
		ages := []time.Duration{0, 0, 100 * time.Millisecond, time.Second, 3 * time.Second}
		q.MaxAge = ages[r.rand.IntN(len(ages))]
	case n < 16:
		q.MinVersion = uint32(r.Log.ItemOf(&q).Current().Version)
	}
	return q
}

// item returns a read's part of a batch.
func (r *reader) item(q *history.Read) *tenantryv1.BatchGetItem {
	e := r.Log.Entries[q.Entry]
	item := &tenantryv1.BatchGetItem{
		Kind: r.Log.Kinds[e.Kind].Name, Key: e.Key, MinVersion: uint64(q.MinVersion),
	}
	if q.MaxAge != history.NoMaxAge {
		item.MaxAge = durationpb.New(q.MaxAge)
	}
	return item
}

// call calls Get. A tenth of the requests contain the token of a past answer.
func (r *reader) call(ctx context.Context, node *testbed.Node, entries []int32) {
	q, token := r.newRead(entries[r.rand.IntN(len(entries))], true), []byte(nil)
	if past := r.answers[r.rand.IntN(maxAnswers)]; past.token != nil && r.rand.IntN(10) == 0 {
		q = r.newRead(past.entry, false)
		if r.Log.ItemOf(&q).Current().Version >= uint64(past.version) { // else it was restored
			q.After, token = past.number, past.token
		}
	}
	r.callFor(ctx, node, q, token)
}

// callFor calls Get for one read.
func (r *reader) callFor(ctx context.Context, node *testbed.Node, q history.Read, token []byte) {
	item := r.item(&q)
	m := &tenantryv1.GetRequest{
		Tenant: r.Log.ItemOf(&q).Tenant, Kind: item.GetKind(), Key: item.GetKey(),
		MinVersion: item.GetMinVersion(), MaxAge: item.GetMaxAge(), After: token, Current: q.Current,
	}
	res, err := r.client(node).Get(ctx, m)
	q.Done = r.Log.Now()
	if err != nil {
		r.setError(&q, err)
	} else {
		r.setValue(&q, res.GetValue(), res.GetFreshness())
		if token := res.GetFreshness().GetToken(); q.Result == history.Value && len(token) > 0 {
			r.answers[r.next%maxAnswers] = pastAnswer{q.Entry, q.Number, q.Version, token}
			r.next++
		}
	}
	r.reads = append(r.reads, q)
}

// callBatch calls BatchGet for entries of a tenant.
func (r *reader) callBatch(ctx context.Context, node *testbed.Node, tenant string,
	reads []history.Read) {
	m, first := &tenantryv1.BatchGetRequest{Tenant: tenant, Current: r.current}, len(r.reads)
	for _, q := range reads {
		m.Items, r.reads = append(m.Items, r.item(&q)), append(r.reads, q)
	}
	res, err := r.client(node).BatchGet(ctx, m)
	r.setResults(r.reads[first:], res, err)
}

// setResults records the answer of a batch.
func (r *reader) setResults(reads []history.Read, res *tenantryv1.BatchGetResponse, err error) {
	done := r.Log.Now()
	for i := range reads {
		q := &reads[i]
		q.Done = done
		switch {
		case err != nil:
			r.setError(q, err)
		case len(res.GetResults()) != len(reads):
			q.Result = history.Malformed
		default:
			r.setResult(q, res.GetResults()[i])
			q.By = testbed.Number(res.GetNode())
		}
	}
}

// setResult records the answer for one entry of a batch.
func (r *reader) setResult(q *history.Read, res *tenantryv1.BatchGetResult) {
	var code connect.Code
	switch e := res.GetError(); {
	case e == nil:
		r.setValue(q, res.GetValue(), res.GetFreshness())
	case e.GetCode() == connect.CodeNotFound.String():
		q.Result = history.Absent
		setFreshness(q, res.GetFreshness())
	default:
		_ = code.UnmarshalText([]byte(e.GetCode()))
		q.Result = resultOf(code)
		q.Error = r.Log.AddError(e.GetMessage() + " " + e.GetReason())
	}
}

func (r *reader) setValue(q *history.Read, value []byte, f *tenantryv1.Freshness) {
	r.Origin.SetValue(q, value)
	if f != nil {
		setFreshness(q, f)
	}
}

func setFreshness(q *history.Read, f *tenantryv1.Freshness) {
	q.State, q.Source = history.State(f.GetState()), history.Source(f.GetSource())
	q.Age, q.Version = f.GetAge().AsDuration(), uint32(f.GetVersion())
	q.By, q.SaysCurrent = testbed.Number(f.GetNode()), f.GetCurrent()
}

// setError records a failed call. NotFound is an answer, with its freshness in the details.
func (r *reader) setError(q *history.Read, err error) {
	code := connect.CodeOf(err)
	q.Result = resultOf(code)
	if code != connect.CodeNotFound {
		q.Error = r.Log.AddError(err.Error() + " " + client.Reason(err))
	}
	switch code {
	case connect.CodeUnavailable, connect.CodeUnknown, connect.CodeInternal:
		if !connect.IsWireError(err) {
			q.Result = history.Unreachable
		}
	case connect.CodeCanceled: // connect-go also calls a broken pipe so
		if !connect.IsWireError(err) && !errors.Is(err, context.Canceled) {
			q.Result = history.Unreachable
		}
	case connect.CodeNotFound:
		q.Result = history.Absent
		setFreshness(q, library.FreshnessOf(err))
	}
}

func resultOf(code connect.Code) history.Result {
	switch code {
	case connect.CodeUnavailable:
		return history.Unavailable
	case connect.CodeDeadlineExceeded, connect.CodeCanceled:
		return history.Timeout
	case connect.CodeResourceExhausted:
		return history.Limited
	default:
		return history.Unexpected
	}
}

// get reads an entry over REST. Half of the hot reads of users and roles take a route under /api.
func (r *reader) get(ctx context.Context, node *testbed.Node, tenant string, entry int32) {
	q := r.newRead(entry, false)
	kind := r.Log.KindOf(&q).Name
	key := r.Log.Entries[entry].Key
	url := node.URL + "/v1/tenants/" + tenant + "/entries/" + kind + "/" + key
	var header http.Header
	if route := routeOf(kind, key); q.Hot && route != "" && r.rand.IntN(2) == 0 {
		url = node.URL + route
		header = http.Header{"X-Tenant-Id": {tenant}}
	}
	if q.Current {
		url += "?current=true"
	}
	_, body := r.exchange(ctx, &q, url, header)
	if q.Result == history.Value {
		r.setValue(&q, body, nil)
	}
	r.reads = append(r.reads, q)
}

// exchange sends a GET request, and records its result and its freshness.
func (r *reader) exchange(ctx context.Context, q *history.Read, url string,
	with http.Header) (status int, body []byte) {
	status, header, body, err := r.fetch(ctx, url, with)
	q.Done = r.Log.Now()
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		q.Result = history.Timeout
	case err != nil:
		q.Result, q.Error = history.Unreachable, r.Log.AddError(err.Error())
	default:
		r.setResponse(q, status, header, body)
	}
	return status, body
}

func (r *reader) fetch(ctx context.Context, url string, with http.Header) (status int,
	header http.Header, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, nil, err
	}
	maps.Copy(req.Header, with)
	res, err := r.http.Do(req)
	if err != nil {
		return 0, nil, nil, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err = io.ReadAll(io.LimitReader(res.Body, 1<<16))
	return res.StatusCode, res.Header, body, err
}

// statusCanceled is the status of a request that the caller canceled. With TLS, the answer can
// arrive while the caller still closes its connection.
const statusCanceled = 499

// setResponse records a REST response. Its Age is in whole seconds.
func (r *reader) setResponse(q *history.Read, status int, header http.Header, body []byte) {
	isNo := q.Protocol == history.Gateway && status == http.StatusForbidden
	if status != http.StatusOK && !isNo {
		results := map[int]history.Result{
			http.StatusNotFound: history.Absent, http.StatusServiceUnavailable: history.Unavailable,
			http.StatusGatewayTimeout: history.Timeout, http.StatusTooManyRequests: history.Limited,
			statusCanceled: history.Timeout,
		}
		var ok bool
		if q.Result, ok = results[status]; !ok {
			q.Result = history.Unexpected
		}
		if status != http.StatusNotFound {
			q.Error = r.Log.AddError(fmt.Sprintf("%.200s", body))
		}
	}
	q.By = testbed.Number(header.Get("Tenantry-Node"))
	states := []string{"", "fresh", "provisional", "stale"}
	q.State = history.State(max(slices.Index(states, header.Get("Tenantry-Freshness")), 0))
	if seconds, err := strconv.Atoi(header.Get("Age")); err == nil {
		q.Age = time.Duration(seconds+1) * time.Second
	}
}
