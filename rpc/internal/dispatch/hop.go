package dispatch

import (
	"context"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
)

// Hop takes the reads and questions that a client has sent together to their owners. Add each with
// [Dispatcher.AddRead] or [Dispatcher.AddQuestion], send the hop, and then finish each.
type Hop = peers.Group

// Sent is a read or a question in a [Hop]. Its span ends when it is finished, which must happen
// once. The zero value stands for one that is in no hop.
type Sent struct {
	read  *peers.Read
	span  trace.Span
	start time.Time
	// copied takes the place of all other fields if the hot cache has answered.
	copied *Result
}

// IsZero reports whether it is in no hop.
func (s Sent) IsZero() bool { return s.read == nil && s.copied == nil }

// Start returns a time before it left this node.
func (s Sent) Start() time.Time { return s.start }

// IsAnswered reports whether finishing takes no time.
func (s Sent) IsAnswered() bool { return s.copied != nil || (s.read != nil && s.read.IsAnswered()) }

// await finishes with the answer of an owner.
func (s Sent) await(ctx context.Context) (peers.Answer, error) {
	a, err := s.read.Await(ctx)
	request.EndForward(s.span, a.Node, err)
	return a, err
}

// abandon finishes without an answer.
func (s Sent) abandon() {
	if s.read != nil {
		request.EndForward(s.span, "", context.Canceled)
	}
}

// AddRead adds a read to a hop if it goes straight to an owner, unless the hot cache answers it.
// [Dispatcher.ReadInBatch] finishes it in all cases.
func (d *Dispatcher) AddRead(ctx context.Context, hop *Hop, k request.Key, b Bounds) Sent {
	if _, err := d.finder.readOptions(k, b); err != nil || !d.Forwards(ctx, k.Tenant) {
		return Sent{}
	}
	if res, ok := d.readCopy(k, &b); ok {
		return Sent{copied: new(res)}
	}
	return d.finder.addEntry(ctx, hop, k, b)
}

// Forwards reports whether only the owners of a tenant can answer a call from memory.
func (d *Dispatcher) Forwards(ctx context.Context, tenant string) bool {
	return !d.HasTenant(tenant) && !request.IsForwarded(ctx)
}

func (f *finder) addEntry(ctx context.Context, hop *Hop, k request.Key, b Bounds) Sent {
	read := &tenantryv1.PeerRead{Tenant: k.Tenant, Kind: k.Kind, Key: k.Key}
	if s := b.after.lookup(k); s != nil {
		read.After = appendToken(nil, *s)
	}
	return f.add(ctx, hop, read, b)
}

// AddQuestion adds a question to a hop. [AwaitVerdicts] finishes it.
func (d *Dispatcher) AddQuestion(ctx context.Context, hop *Hop, tenant string,
	q *tenantryv1.PeerQuestion, b Bounds) Sent {
	read := &tenantryv1.PeerRead{Tenant: tenant, Question: q}
	if b.HasToken() {
		read.After = appendToken(nil, b.after.states...)
	}
	return d.finder.add(ctx, hop, read, b.ForDecision())
}

// add gives a read its bounds, except for the token, and addresses it to the other owners.
func (f *finder) add(ctx context.Context, hop *Hop, read *tenantryv1.PeerRead, b Bounds) Sent {
	b.toPeer(read)
	read.DefinitionHash = uint64(f.definitions.Current().Read(read))
	start := time.Now()
	span := request.StartForward(ctx, read)
	sent := f.peers.Add(hop, f.node.OtherOwners(read.GetTenant()), read)
	if b.IsCurrent() && !slices.ContainsFunc(kindsOf(read), f.node.MayHaveEvents) {
		sent.AllowHedge()
	}
	return Sent{read: sent, span: span, start: start}
}

// kindsOf returns the kinds that the answer to a read or a question may depend on.
func kindsOf(read *tenantryv1.PeerRead) []string {
	if read.GetQuestion() != nil {
		return decision.InputKinds()
	}
	return []string{read.GetKind()}
}
