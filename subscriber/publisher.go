package subscriber

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// Publisher publishes events until Redis has acknowledged them. Calls from several goroutines share
// round trips. Close it after use.
//
// Events leave in the order of the calls, one batch after another. After a failure, the Publisher
// sends the first failed event and all later ones again, in the same order. So Redis never
// acknowledges an event before one with a lower sequence number. An event that arrives twice has
// the same number and text, which is harmless. On a sharded bus, the order holds for each tenant.
//
// The Publisher looks for its servers again after each Heartbeat and each failure. In a cluster,
// Redis counts only the subscribers of the server that took the event. In [ModeStandalone], it
// keeps a working connection while DNS fails, for up to a minute after the last lookup.
type Publisher struct {
	cfg        Config
	disconnect func()
	// sendBatch tries once to publish a batch, and stores the result in each event.
	sendBatch func(ctx context.Context, batch []*pendingEvent)
	slots     chan struct{}   // has one element for each pending event
	open      context.Context //nolint:containedctx // ends with Close
	cancel    context.CancelFunc
	enqueued  chan struct{} // has room for one poke
	flushes   sync.WaitGroup

	mu           sync.Mutex
	isClosed     bool
	flushing     bool // a flush is running
	queue        []*pendingEvent
	hasAbandoned bool // the queue has abandoned events
	sequencer    sequencer
}

// NewPublisher returns a publisher. It does no I/O and starts nothing. Of cfg it uses the
// connection settings, Namespace, Source, and MaxEventBytes. Each attempt may take ProofTTL for
// finding the servers. It gives up a silent connection after a third of ProofTTL, or up to ProofTTL
// for large events.
func NewPublisher(cfg Config) (*Publisher, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("bus: %w", err)
	}
	p := &Publisher{
		cfg: cfg, sequencer: newSequencer(cfg.Source),
		slots: make(chan struct{}, maxPendingEvents), enqueued: make(chan struct{}, 1),
	}
	p.open, p.cancel = context.WithCancel(context.Background())
	r := newRouter(cfg)
	r.retries = true
	p.sendBatch, p.disconnect = r.send, r.close
	return p, nil
}

var (
	// ErrChannel means that the tenant or the topic is invalid. Nothing was sent. Do not retry.
	ErrChannel = errors.New("each is 1 to 64 of letters, digits, '.', '_' and '-', but not dots alone")
	// ErrOversized means that nodes would refuse the event for its size. Nothing was sent. Publish an
	// event without the value instead, and nodes read it from the origin.
	ErrOversized = errors.New("the event is larger than nodes accept")
	// ErrClosed means that the publisher was closed before Redis acknowledged the event. The event may
	// have been published.
	ErrClosed = errors.New("the publisher is closed")
)

// Announcement describes a change of an item.
type Announcement struct {
	// ID is the eventId, for logs. Default: a random one.
	ID string
	// Type is the eventType, such as role-changed. If it ends in -deleted, the item is removed.
	// tenant-deleted drops all data of the tenant.
	Type string
	// Data is a JSON object with the key of the item, and its value if known. A [json.RawMessage] or
	// []byte is used as it is. Anything else is marshaled. nil: no data.
	Data any
	// Version rises with each change of the item, from 1. The origin's document has the same version.
	// Without it, nodes ask the origin to confirm each value.
	Version *uint64
	// Deleted removes the item, with any Type.
	Deleted bool
	// OccurredAt is the time of the commit. Default: now.
	OccurredAt time.Time
}

// Announce publishes an event about a change that the origin has committed. It returns the number
// of subscribers. It retries as [Publisher.Publish] does and returns the same errors. If nodes
// would refuse the event, it returns a [*RefusedError] and sends nothing.
//
// The event gets the publisher's source and the next sequence number of its channel, so that nodes
// notice a lost event. If Announce gives up after it has queued the event (ctx, NOPERM), the number
// remains unused. The next event then makes nodes notice that one is missing.
func (p *Publisher) Announce(ctx context.Context, tenant, topic string,
	a Announcement) (receivers int64, err error) {
	if err := p.check(tenant, topic, 0); err != nil {
		return 0, err
	}
	channel := p.cfg.Channel(tenant, topic)
	text, err := a.encode(tenant)
	if err != nil {
		return 0, fmt.Errorf("announce on %s: %w", channel, err)
	}
	if err := p.check(tenant, topic, len(text)+maxTail+len(p.cfg.Source)); err != nil {
		return 0, err
	}
	if _, err := Decode(nil, tenant, topic, append(slices.Clip(text), '}')); err != nil {
		return 0, fmt.Errorf("announce on %s: %w", channel, err)
	}
	return p.deliver(ctx, tenant, channel, func() []byte { return p.sequencer.finish(text, channel) })
}

// Publish publishes a message on a tenant's channel as it is, and returns the number of
// subscribers. Prefer [Publisher.Announce], which numbers the events.
//
// Publish retries until a master has acknowledged the message, with pauses of up to 1 s. The answer
// of a replica does not count, because its master does not get the message ([ErrWrongServer]).
//
// It gives up only with [ErrChannel], [ErrOversized], or the server's NOPERM, which are final, when
// ctx ends, or with [ErrClosed]. In the last two cases the message may have been published, and it
// is safe to publish it again. The error of ctx includes the error of the last attempt. While 4,096
// messages are pending, a call waits for its turn.
func (p *Publisher) Publish(ctx context.Context, tenant, topic string,
	message []byte) (receivers int64, err error) {
	if err := p.check(tenant, topic, len(message)); err != nil {
		return 0, err
	}
	return p.deliver(ctx, tenant, p.cfg.Channel(tenant, topic), func() []byte { return message })
}

func (p *Publisher) check(tenant, topic string, size int) error {
	if !isName(tenant) || !isName(topic) {
		return fmt.Errorf("publish: tenant %q, topic %q: %w", tenant, topic, ErrChannel)
	}
	if size > p.cfg.MaxEventBytes {
		return fmt.Errorf("publish on %s: %d bytes, at most %d: %w", p.cfg.Channel(tenant, topic), size,
			p.cfg.MaxEventBytes, ErrOversized)
	}
	return nil
}

// Close closes the connections and ends all pending calls. It returns when everything has ended.
func (p *Publisher) Close() error {
	p.mu.Lock()
	p.isClosed = true
	p.mu.Unlock()
	p.cancel() // also ends the current attempt
	p.flushes.Wait()
	p.disconnect()
	return nil
}

const (
	// maxPendingEvents limits the events that wait or are being sent.
	maxPendingEvents = 4096
	// maxBatch limits the events of a round trip. Nodes must still remember the numbers of a batch
	// that arrives twice.
	maxBatch = window
	// maxBatchBytes limits the messages of a batch. A larger message is sent alone.
	maxBatchBytes = 1 << 20
	// maxRetryDelay limits the time from the start of a failed attempt to the next one.
	maxRetryDelay = time.Second
)

// pendingEvent is an event that Redis has not acknowledged yet.
type pendingEvent struct {
	channel string
	slot    int // the hash slot; 0 unless the bus is sharded
	message []byte
	done    chan struct{} // closed when the result is final

	// The flush writes the result. The caller reads it after done.
	receivers int64
	err       error

	// The publisher's mu guards the rest.
	lastErr   error // of the last attempt, for a caller that gives up
	settled   bool
	abandoned bool // its caller has given up
}

// deliver queues an event and waits for its acknowledgement. It calls message when the event has
// its place in the queue, so that sequence numbers follow the order of the queue.
func (p *Publisher) deliver(ctx context.Context, tenant, channel string,
	message func() []byte) (receivers int64, err error) {
	e := &pendingEvent{channel: channel, done: make(chan struct{})}
	if p.cfg.Sharded {
		e.slot = slotOf(tenant)
	}
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return 0, fmt.Errorf("publish on %s: %w: %d events are pending", channel, ctx.Err(),
			maxPendingEvents)
	case <-p.open.Done():
		return 0, fmt.Errorf("publish on %s: %w", channel, ErrClosed)
	}
	if err := p.enqueue(ctx, e, message); err != nil {
		return 0, fmt.Errorf("publish on %s: %w", channel, err)
	}
	select {
	case <-e.done:
		if e.err != nil {
			return 0, fmt.Errorf("publish on %s: %w", channel, e.err)
		}
		return e.receivers, nil
	case <-ctx.Done():
		return 0, p.abandon(ctx, e)
	}
}

// enqueue appends an event and starts a flush unless one is running.
func (p *Publisher) enqueue(ctx context.Context, e *pendingEvent, message func() []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.isClosed:
		<-p.slots
		return ErrClosed
	case ctx.Err() != nil:
		<-p.slots
		return ctx.Err()
	}
	e.message = message()
	p.queue = append(p.queue, e)
	wakeup.Poke(p.enqueued)
	if !p.flushing {
		p.flushing = true
		p.flushes.Go(p.flush)
	}
	return nil
}

// abandon marks an event whose ctx has ended, and returns the error for its caller. The event may
// be on its way.
func (p *Publisher) abandon(ctx context.Context, e *pendingEvent) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.abandoned, p.hasAbandoned = true, true
	if e.lastErr != nil {
		return fmt.Errorf("publish on %s: %w: last attempt: %w", e.channel, ctx.Err(), e.lastErr)
	}
	return fmt.Errorf("publish on %s: not acknowledged: %w", e.channel, ctx.Err())
}

// flush sends batches until the queue is empty. After a failure, the events of its hash slot wait,
// and other shards go on.
func (p *Publisher) flush() {
	backoff, held := minBackoff, make(map[int]bool)
	var retryAt time.Time
	for {
		if !time.Now().Before(retryAt) {
			clear(held)
		}
		batch, more := p.nextBatch(held)
		if !more {
			return
		}
		if batch == nil {
			p.pause(time.Until(retryAt))
			continue
		}
		began := time.Now()
		p.sendBatch(p.open, batch)
		failures := p.settle(batch)
		switch {
		case len(held) > 0:
		case len(failures) == 0:
			backoff = minBackoff
		default:
			retryAt = began.Add(p.cfg.jitter(backoff))
			backoff = min(2*backoff, maxRetryDelay)
		}
		for slot := range failures {
			held[slot] = true
		}
	}
}

// pause waits for d, for another event, or until the publisher is closed.
func (p *Publisher) pause(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.enqueued:
	case <-p.open.Done():
	}
}

// nextBatch returns the events to send next, and skips held slots. They remain in the queue
// until settle removes them. more is false if the queue is empty.
func (p *Publisher) nextBatch(held map[int]bool) (batch []*pendingEvent, more bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed || p.hasAbandoned {
		p.queue, p.hasAbandoned = slices.DeleteFunc(p.queue, p.drop), false
	}
	size := 0
	for _, e := range p.queue {
		if held[e.slot] {
			continue
		}
		if size += len(e.message); len(batch) == maxBatch || batch != nil && size > maxBatchBytes {
			break
		}
		batch = append(batch, e)
	}
	p.flushing = len(p.queue) > 0
	return batch, p.flushing
}

// drop ends an event that must not be sent again. It returns false for all others.
func (p *Publisher) drop(e *pendingEvent) bool {
	if !p.isClosed && !e.abandoned {
		return false
	}
	e.err = ErrClosed
	p.end(e)
	return true
}

func (p *Publisher) end(e *pendingEvent) {
	close(e.done)
	<-p.slots
}

// settle removes the events of a batch that were acknowledged or are forbidden, in each hash slot
// up to the first that failed for another reason. It returns these reasons by slot.
func (p *Publisher) settle(batch []*pendingEvent) map[int]error {
	p.mu.Lock()
	defer p.mu.Unlock()
	failures := make(map[int]error)
	for _, e := range batch {
		if failures[e.slot] == nil && e.needsRetry() {
			failures[e.slot] = e.err
		}
		if e.lastErr = failures[e.slot]; e.lastErr == nil {
			e.settled = true
			p.end(e)
		}
	}
	p.queue = slices.DeleteFunc(p.queue, func(e *pendingEvent) bool { return e.settled })
	return failures
}

// envelope has the members of an announcement, except data, source, and sequence.
type envelope struct {
	ID         string    `json:"eventId"`
	Type       string    `json:"eventType,omitempty"`
	Tenant     string    `json:"tenantId"`
	Version    *uint64   `json:"version,omitempty"`
	Deleted    bool      `json:"deleted,omitempty"`
	OccurredAt time.Time `json:"occurredAt"`
}

// encode returns the JSON text of the event. It lacks the source, the sequence, and the last brace,
// which the sequencer appends.
func (a *Announcement) encode(tenant string) ([]byte, error) {
	for _, m := range [...]struct{ name, text string }{{"eventId", a.ID}, {"eventType", a.Type}} {
		if err := checkType(isPlain(m.text), m.name, plainText, []byte(m.text)); err != nil {
			return nil, err // nodes accept it but ignore it
		}
	}
	e := envelope{a.ID, a.Type, tenant, a.Version, a.Deleted, a.OccurredAt}
	if e.ID == "" {
		e.ID = token()
	}
	if e.OccurredAt.IsZero() {
		e.OccurredAt = time.Now()
	}
	e.OccurredAt = e.OccurredAt.UTC()
	text, err := marshal(e)
	if err != nil {
		return nil, err
	}
	text = bytes.TrimSuffix(text, []byte("}"))
	data, err := encodeData(a.Data)
	if err != nil || data == nil {
		return text, err
	}
	return append(append(text, `,"data":`...), data...), nil
}

func encodeData(data any) (text []byte, err error) {
	switch data := data.(type) {
	case nil:
		return nil, nil
	case []byte:
		text = data
	case json.RawMessage:
		text = data
	default:
		text, err = marshal(data)
	}
	if err == nil && text != nil && !json.Valid(text) {
		err = fmt.Errorf("not JSON: %s", logValue(text))
	}
	if err != nil {
		return nil, fmt.Errorf("data: %w", err)
	}
	return text, nil
}

// marshal does not escape <, >, and &, because a value must have the same text in the event and in
// the origin's document.
func marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimRight(b.Bytes(), "\n"), err
}

// sequencer numbers the events of a publisher, on each channel from 1. Its source has a random
// part, so that nodes do not compare its numbers with an earlier publisher's.
type sequencer struct {
	name   string
	source string
	last   map[string]uint64 // by channel
}

const (
	// maxNumbered limits the channels in the sequencer, to about 30 MB. Beyond it, all sequences
	// restart under another source.
	maxNumbered = 1 << 18
	// maxTail limits the length of the text that finish appends, without the name.
	maxTail = 64 + len(`,"source":"","sequence":18446744073709551615}`)
)

func newSequencer(name string) sequencer {
	s := sequencer{name: name}
	s.restart()
	return s
}

func (s *sequencer) restart() {
	s.source, s.last = s.name+"-"+strings.ToLower(token()), make(map[string]uint64)
}

// finish appends the source, the next number of the channel, and the last brace. The caller holds
// the publisher's mu.
func (s *sequencer) finish(text []byte, channel string) []byte {
	last, known := s.last[channel]
	if !known && len(s.last) == maxNumbered {
		s.restart()
	}
	s.last[channel] = last + 1
	text = append(text, `,"source":"`...)
	text = append(text, s.source...) // isSource: it needs no escapes
	text = append(text, `","sequence":`...)
	return append(strconv.AppendUint(text, last+1, 10), '}')
}
