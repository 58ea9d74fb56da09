package subscriber

import (
	"context"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// This file follows a message from the socket to the [Handler]: the attachment's reader puts it
// into the queue, and the dispatcher takes it out. It leaves events to the [deliverer].

// read queues everything that the server sends, until the attachment ends. It never waits for the
// dispatcher.
func (a *attachment) read(ctx context.Context) {
	defer a.queue.close()
	for {
		item, err := a.link.Receive(ctx)
		if err != nil {
			a.fail(CauseConnection, err)
			return
		}
		if !a.enqueue(a.classify(item)) {
			a.fail(CauseOverflow, errOverflow)
			return
		}
	}
}

// classify tells the beats, the marks, and oversized messages from the other messages.
func (a *attachment) classify(item queued) queued {
	switch {
	case item.kind != itemMessage:
	case item.channel == a.beatChannel:
		return queued{kind: itemBeat, payload: tokenOf(item.payload)}
	case item.channel == a.markChannel:
		a.lastMark.Store(time.Now().UnixNano())
		return queued{kind: itemMark, payload: tokenOf(item.payload)}
	case len(item.payload) > a.cfg.MaxEventBytes:
		return queued{kind: itemOversized, channel: item.channel, size: len(item.payload)}
	}
	return item
}

// tokenOf returns the payload, or "" if it is too long for a token. Anyone may publish on the beat
// channel, and the queue only counts the bytes of events.
func tokenOf(payload string) string {
	if len(payload) > 64 {
		return ""
	}
	return payload
}

// enqueue queues an item, or drops a message or beat if the queue is full. It returns false if
// there is no room for a reply, which means that the server sent more replies than it got commands.
func (a *attachment) enqueue(item queued) bool {
	switch {
	case a.queue.push(item):
	case item.bounded():
		a.metrics.dropped.Inc()
	case item.kind == itemBeat, item.kind == itemMark:
		a.metrics.ignored.Inc()
	default:
		return false
	}
	return true
}

// dispatcher handles the items of an attachment's queue and calls the [Handler]. Only the goroutine
// of run uses it.
type dispatcher struct {
	*attachment
	// answered is set when the server has sent anything.
	answered bool
	// replies counts the subscription replies.
	replies int64
	// lastProof is the time of the newest proof. It is zero until the attachment is live.
	lastProof time.Time
	// lastPing is when the newest PING that has returned was sent.
	lastPing time.Time
	events   *deliverer
	// heldUntil is set while a fence that has its proof waits for missing sequence numbers. It is
	// released when they have arrived, and then at the latest.
	heldUntil time.Time
}

// run handles the queue until the attachment has ended and the queue is empty, or until parent
// ends.
func (d *dispatcher) run(parent, ctx context.Context) {
	for {
		batch, open := d.queue.take()
		d.dispatching.RLock()
		for i := range batch {
			if parent.Err() != nil {
				break
			}
			d.dispatch(ctx, &batch[i])
		}
		d.repeatConfirmations(ctx)
		d.events.reportGaps()
		if ctx.Err() == nil {
			d.releaseFence()
		}
		d.dispatching.RUnlock()
		if len(batch) > 0 {
			continue
		}
		if !open {
			return
		}
		d.wait()
	}
}

// wait waits for the queue, for a tenant to confirm again, or for the deadline of a missing number.
func (d *dispatcher) wait() {
	deadline, ok := d.events.sequences.deadline()
	if !ok {
		<-d.wake
		return
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-d.wake:
	case <-timer.C:
	}
}

// dispatch handles one item. After the attachment has failed, only events and their doubts count:
// they are still valid, and the doubt about the attachment comes after them.
func (d *dispatcher) dispatch(ctx context.Context, item *queued) {
	d.answered = true
	switch item.kind {
	case itemMessage:
		d.events.onMessage(item)
		return
	case itemOversized:
		d.events.onOversized(item)
		return
	case itemDropped:
		d.events.sequences.forgetAll() // the doubt covers the numbers that were dropped
		d.handler.Doubt(d.id, CauseOverflow)
		return
	}
	if ctx.Err() != nil {
		return
	}
	switch item.kind {
	case itemPong:
		d.onPong(d.pings.take(item.payload))
	case itemBeat:
		d.onBeat(item.payload)
	case itemMark:
		d.secondDoubt.adopt(item.payload)
		d.handler.Mark(d.id, xxhash.Sum64String(item.payload))
		d.passNote(item.payload)
	default:
		d.onReply(item)
	}
}

// onReply counts a subscription reply and confirms its tenant after the last one.
func (d *dispatcher) onReply(item *queued) {
	d.replies++
	if item.channel == d.markChannel || item.channel == d.beatChannel {
		d.onControlReply(item)
		return
	}
	tenant, topic, _ := d.names.parse(item.channel)
	d.events.sequences.forget(streamKey{tenant, topic})
	o := d.subscriptions.reply(tenant, item.kind)
	switch {
	case !o.expected:
		d.fail(CauseReconnect, errUnexpectedReply)
	case item.kind == itemDenied && item.payload != "":
		d.deny(tenant, item.payload, o.wasDenied)
	}
	if o.confirmed {
		d.confirm(tenant)
	}
}

// onControlReply handles a subscription reply for the marks or the beats.
func (d *dispatcher) onControlReply(item *queued) {
	switch {
	case item.channel == d.markChannel && item.kind == itemDenied:
		d.marksDenied.Store(true)
		d.log.Info("the bus does not permit marks, so a watch resets when it moves to another node",
			"conn", d.id, "channel", d.markChannel)
	case item.channel == d.markChannel:
	case item.kind == itemDenied:
		d.fail(CauseConnection, fmt.Errorf("subscribe to heartbeats: %s", item.payload))
	case d.beatState.CompareAndSwap(beatSubscribing, beatSubscribed):
		wakeup.Poke(d.echoDue) // from now on, beats return
	default:
		d.fail(CauseReconnect, errUnexpectedReply)
	}
}

// deny reports a tenant whose channels the server does not permit.
func (d *dispatcher) deny(tenant, reason string, again bool) {
	d.handler.Denied(d.id, tenant)
	d.requestProof()
	if again {
		return
	}
	d.deniedLines.Do(func() {
		d.log.Warn("the bus does not permit the channels of a tenant", "tenant", tenant,
			"grant", "&"+d.names.start(tenant)+"*", "error", reason)
	})
}

// repeatConfirmations confirms the tenants that were followed again while they were confirmed.
func (d *dispatcher) repeatConfirmations(ctx context.Context) {
	for ctx.Err() == nil {
		tenant, ok := d.subscriptions.nextToConfirm()
		if !ok {
			return
		}
		d.confirm(tenant)
	}
}

// confirm reports a confirmed tenant.
func (d *dispatcher) confirm(tenant string) {
	for _, topic := range d.kinds.Load().topics {
		d.events.sequences.forget(streamKey{tenant, topic})
	}
	d.handler.Confirmed(d.id, tenant)
	d.subscriptions.endConfirm()
	d.requestProof()
}

// requestProof requests an echo when no tenant blocks the missing proof anymore.
func (d *dispatcher) requestProof() {
	if d.lacksProof.Load() && d.subscriptions.allConfirmed() {
		wakeup.Poke(d.echoDue)
	}
}

// onPong handles the reply to a PING. The server replies in order, so the replies to all earlier
// commands must have arrived. It is a proof only if the server does not permit beats.
func (d *dispatcher) onPong(e echo, ok bool) {
	if !ok {
		return
	}
	d.lastPing = e.sent
	if d.replies < e.replies {
		d.fail(CauseReconnect, errMissingReply)
		return
	}
	if limit := d.pingProof.Load(); limit != nil {
		e.proves = e.sent
		if limit.Before(e.sent) {
			e.proves = *limit
		}
		d.prove(e)
	}
}

// onBeat handles a message on the beat channel. Anyone may publish there, so it ignores unknown
// tokens. A beat proves nothing before the server has said that it is the bus.
func (d *dispatcher) onBeat(token string) {
	e, ok := d.beats.arrive(token)
	if !ok {
		d.metrics.ignored.Inc()
	}
	if !e.expected {
		return
	}
	if e.onReturn != nil {
		e.onReturn()
	}
	d.prove(e)
}

// prove reports a proof, unless a newer one was reported. The first proof makes the connection
// live.
func (d *dispatcher) prove(e echo) {
	d.raiseSecondDoubt()
	if !d.subscriptions.allConfirmed() {
		return
	}
	if d.lastProof.IsZero() {
		d.setLive(true, nil)
		d.log.Info("bus connection live", "conn", d.id)
	}
	if !e.proves.Before(d.lastProof) {
		d.lastProof = e.proves
		d.lacksProof.Store(false)
		d.handler.Proof(d.id, e.proves)
	}
	if d.heldUntil.IsZero() && d.fences.reached(e.sent) {
		d.heldUntil = time.Now().Add(reorderTime)
		d.releaseFence()
	}
}

// releaseFence releases the fence that has its proof. If sequence numbers are missing, it waits
// until they arrive or count as lost, because an event from before the fence may still raise a
// doubt.
func (d *dispatcher) releaseFence() {
	if d.heldUntil.IsZero() || d.events.sequences.incomplete() && time.Now().Before(d.heldUntil) {
		return
	}
	d.heldUntil = time.Time{}
	d.fences.release()
}
