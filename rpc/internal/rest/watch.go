package rest

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// watch is the response to a request for the changes of a tenant: server-sent events.
type watch struct {
	*Handler

	ctx     context.Context //nolint:containedctx // of the call, with its caller
	request *tenantryv1.WatchRequest
}

func (*watch) code() connect.Code { return 0 }

func (h *Handler) watch(ctx context.Context, r *http.Request, args []string) (response, error) {
	tenant := h.middleware.Names.Tenant(args[0])
	if err := request.ValidateTenant("tenant", tenant); err != nil {
		return nil, err
	}
	if err := h.dispatcher.Admit(ctx, tenant, 1); err != nil {
		return nil, err
	}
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
	return &watch{h, ctx, req}, nil
}

// send sends events until the client closes the connection or the server stops. Before the first
// one, an error is a normal response.
func (w *watch) send(res http.ResponseWriter, r *http.Request) {
	check := w.middleware.NewStreamCheck(w.ctx, r.Header, w.request.GetTenant())
	started, flush := false, http.NewResponseController(res).Flush
	err := w.dispatcher.Watch(w.ctx, w.request, func(m *tenantryv1.WatchResponse) error {
		if err := check(); err != nil {
			return err
		}
		if !started {
			started = true
			header := res.Header()
			setCaching(header)
			header.Set("Content-Type", "text/event-stream")
			header.Set("X-Accel-Buffering", "no") // nginx would keep the events
		}
		if _, err := res.Write(appendEvent(nil, m)); err != nil {
			return err
		}
		return flush()
	})
	if !started && !errors.Is(err, request.ErrStreamEnds) {
		WriteError(res, w.middleware.ToError(err))
	}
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
	case m.GetProof() != nil:
		name, data = "proof", proofEvent{
			Age: seconds(m.GetProof().GetAge()), Elapsed: seconds(m.GetProof().GetElapsed()),
		}
	default:
		return append(b, ":\n\n"...)
	}
	text, _ := Marshal(data)
	b = fmt.Appendf(b, "event: %s\nid: %s\ndata: %s\n\n", name,
		base64.RawURLEncoding.EncodeToString(m.GetPosition()), text)
	return b
}

// proofEvent is the data of a proof.
type proofEvent struct {
	Age     string `json:"age"`
	Elapsed string `json:"elapsed"`
}

func seconds(d *durationpb.Duration) string {
	return fmt.Sprintf("%.3fs", d.AsDuration().Seconds())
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
