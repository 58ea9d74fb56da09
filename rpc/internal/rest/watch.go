package rest

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// watch is the response to a request for the changes of a tenant: server-sent events.
type watch struct {
	*Handler

	ctx     context.Context //nolint:containedctx // of the call, with its caller
	stream  request.Stream[*tenantryv1.WatchResponse]
	call    request.Call
	result  connect.Code // after send
	started bool         // the headers have been sent
}

func (w *watch) code() connect.Code { return w.result }

func (h *Handler) watch(ctx context.Context, r *http.Request, args []string) (response, error) {
	tenant := h.middleware.Names.Tenant(args[0])
	query, err := parseQuery(r.URL.RawQuery, "kind", "keys_only", "position")
	if err != nil {
		return nil, err
	}
	req := &tenantryv1.WatchRequest{Tenant: tenant, Kinds: query["kind"]}
	if req.KeysOnly, err = parseBool(query, "keys_only"); err != nil {
		return nil, err
	}
	position := r.Header.Get("Last-Event-ID")
	if position == "" {
		position = query.Get("position")
	}
	if req.Position, err = base64.RawURLEncoding.DecodeString(position); err != nil {
		return nil, request.InvalidField("position", "is not base64url")
	}
	stream, err := h.dispatcher.Watches().Admit(ctx, req)
	return &watch{Handler: h, ctx: ctx, stream: stream}, err
}

// send runs the stream, and ends the call. A HEAD request ends where the first event would be.
func (w *watch) send(res http.ResponseWriter, r *http.Request) {
	flush, isHead := http.NewResponseController(res).Flush, r.Method == http.MethodHead
	err := w.stream.Run(w.ctx, w.middleware, r.Header, func(m *tenantryv1.WatchResponse) error {
		if !w.started {
			w.started = true
			setEventHeaders(res.Header())
		}
		if isHead {
			return io.EOF
		}
		if _, err := res.Write(appendEvent(nil, m)); err != nil {
			return err
		}
		return flush()
	})
	w.finish(res, r, err)
}

// finish tells the client why the stream has ended.
func (w *watch) finish(res http.ResponseWriter, r *http.Request, err error) {
	switch {
	case err == nil && !w.started:
		setEventHeaders(res.Header())
		writeRetry(res, 0, "the stream has ended")
	case err != nil && !(r.Method == http.MethodHead && w.started):
		e := w.middleware.ToError(err)
		if w.result = e.Code; !w.started {
			refuseWatch(res, r, e)
		} else {
			writeRetry(res, e.Retry, e.StableReason()+": "+e.Message)
		}
	}
	w.call.End(w.code())
}

const eventStream = "text/event-stream"

func setEventHeaders(h http.Header) {
	setCaching(h)
	h.Set("Content-Type", eventStream)
	h.Set("X-Accel-Buffering", "no") // nginx would keep the events
}

// refuseWatch answers a watch that cannot begin. An EventSource gives up after any status but 200,
// so an error that passes ends an empty stream. Too many watches may not pass: other clients get
// that as a status.
func refuseWatch(w http.ResponseWriter, r *http.Request, e *request.Error) {
	passes := e.Code == connect.CodeUnavailable || e.Code == connect.CodeResourceExhausted
	if !passes ||
		e.Reason == request.ReasonWatchLimit && !strings.Contains(r.Header.Get("Accept"), eventStream) {
		WriteError(w, e)
		return
	}
	setEventHeaders(w.Header())
	w.Header().Set("Retry-After", e.RetryAfter())
	writeRetry(w, e.Retry, e.StableReason()+": "+e.Message)
}

// writeRetry ends a stream. It says when to try again, and why. The time varies, so that
// pages that came together do not return together.
func writeRetry(w io.Writer, after time.Duration, why string) {
	after = max(after, request.DefaultRetry) + rand.N(request.DefaultRetry)
	_, _ = fmt.Fprintf(w, "retry: %d\n: %s\n\n", after.Milliseconds(), // fails if the client is gone
		strings.Join(strings.Fields(why), " "))
}

// appendEvent appends a message as a server-sent event. A message without content is a comment.
func appendEvent(b []byte, m *tenantryv1.WatchResponse) []byte {
	var name string
	var data any
	switch {
	case m.GetChange() != nil:
		name, data = "change", newChangeEvent(m.GetChange())
	case m.GetReset_() != nil:
		name, data = "reset", map[string]string{"cause": enumText(m.GetReset_().GetCause(), "CAUSE_")}
	case m.GetProof() != nil: // an idle watch does without the deep stack of the JSON encoder
		b = appendSeconds(append(appendHead(b, "proof", m), `{"age":`...), m.GetProof().GetAge())
		b = appendSeconds(append(b, `,"elapsed":`...), m.GetProof().GetElapsed())
		return append(b, "}\n\n"...)
	default:
		return append(b, ":\n\n"...)
	}
	text, _ := Marshal(data)
	return append(append(appendHead(b, name, m), text...), "\n\n"...)
}

// appendHead appends an event up to its data.
func appendHead(b []byte, name string, m *tenantryv1.WatchResponse) []byte {
	b = append(b, "event: "+name+"\nid: "...)
	return append(base64.RawURLEncoding.AppendEncode(b, m.GetPosition()), "\ndata: "...)
}

func appendSeconds(b []byte, d *durationpb.Duration) []byte {
	return append(strconv.AppendFloat(append(b, '"'), d.AsDuration().Seconds(), 'f', 3, 64), `s"`...)
}

// changeEvent is the data of a change.
type changeEvent struct {
	Kind      string          `json:"kind"`
	Key       string          `json:"key"`
	Effect    string          `json:"effect"`
	Value     json.RawMessage `json:"value,omitempty"`
	Freshness string          `json:"freshness"`
	Version   *uint64         `json:"version,omitempty"`
}

func newChangeEvent(c *tenantryv1.WatchResponse_Change) changeEvent {
	f := c.GetFreshness()
	return changeEvent{
		Kind: c.GetKind(), Key: c.GetKey(), Effect: enumText(c.GetEffect(), "EFFECT_"),
		Value: c.GetValue(), Freshness: enumText(f.GetState(), ""), Version: f.Version,
	}
}

// enumText returns the name of a protobuf enum as events spell it.
func enumText(value fmt.Stringer, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(value.String(), prefix))
}
