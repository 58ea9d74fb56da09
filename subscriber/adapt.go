package subscriber

import (
	"math"
	"time"
)

// fullHandler is a [Handler] with all optional methods. Only this file knows of other handlers.
type fullHandler struct {
	Handler
	DenialHandler
	RowsHandler
}

// adapt adds the methods that a handler lacks.
func (s *Subscriber) adapt(h Handler) fullHandler {
	full := fullHandler{Handler: h, RowsHandler: rowsAsEvents{s}}
	if rows, ok := h.(RowsHandler); ok {
		full.RowsHandler = rows
	}
	if denials, ok := h.(DenialHandler); ok {
		full.DenialHandler = denials
	} else {
		gaps := denialsAsGaps{h, s}
		full.Handler, full.DenialHandler = gaps, gaps
	}
	return full
}

// denialsAsGaps stands in for a [DenialHandler]. It reports a gap of each denied tenant before each
// proof, so that the proof does not count for that tenant.
type denialsAsGaps struct {
	Handler

	bus *Subscriber
}

func (denialsAsGaps) Denied(int, string) {}

func (h denialsAsGaps) Proof(conn int, sent time.Time) {
	tenants, _ := h.bus.conns[conn].subscriptions.deniedTenants(math.MaxInt)
	for _, tenant := range tenants {
		h.Gap(tenant, h.bus.kinds.Load().topics[0])
	}
	h.Handler.Proof(conn, sent)
}

// rowsAsEvents stands in for a [RowsHandler]. It treats [RowsTopic] like any other topic.
type rowsAsEvents struct{ bus *Subscriber }

// Rows runs in the dispatcher of the tenant's connection, so that attachment is the current one.
func (h rowsAsEvents) Rows(tenant, message string) {
	current := h.bus.conns[h.bus.Conn(tenant)].current.Load()
	current.dispatcher.events.onEvent(tenant, RowsTopic, message)
}
