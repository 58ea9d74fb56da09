package session

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// All sessions with a backlog share roundReads reads in a round of turns, so that a round ends well
// within [lateAfter]. A turn has minTurn to maxTurn of them.
const roundReads, minTurn, maxTurn = 128, 4, 32

var errBusy = &request.Error{
	Code: connect.CodeUnavailable, Reason: "busy", Retry: request.DefaultRetry,
	Message: "the node lacks CPU time for the reads of its sessions",
}

// turns lets one session for each processor begin reads. So the others wait in their backlogs and
// not in Go's run queue, where they would hold up proofs, drops, and pongs.
type turns struct {
	places   chan struct{}
	sessions atomic.Int64 // that have a turn, or wait for one
}

// work begins the reads of the backlog until ctx ends.
func (s *session) work(ctx context.Context) (err error) {
	defer request.Recover(func(panicked error) { err = panicked })
	for ctx.Err() == nil {
		switch timely, late := s.backlog.lengths(); {
		case timely+late == 0:
			select {
			case <-s.backlog.poke:
			case <-ctx.Done():
			}
		case s.out.isFull():
			if err := s.out.awaitRoom(ctx); err != nil {
				return err
			}
			s.backlog.excuse(time.Now())
		default:
			s.takeTurn(ctx)
		}
	}
	return ctx.Err()
}

func (s *session) takeTurn(ctx context.Context) {
	s.turns.sessions.Add(1)
	defer s.turns.sessions.Add(-1)
	select {
	case s.turns.places <- struct{}{}:
		defer func() { <-s.turns.places }()
	case <-ctx.Done():
		return
	}

	sessions := s.turns.sessions.Load()
	now := time.Now()
	timely, late := s.backlog.lengths()
	hadTimely := timely > 0
	for range min(max(roundReads/sessions, minTurn), maxTurn) {
		s.begin(ctx, now)
		timely, late = s.backlog.lengths()
		// Late reads do not fill up a turn, because other sessions may have timely ones.
		isDone := timely == 0 && (late == 0 || sessions > 1)
		if isDone || s.out.isFull() {
			break
		}
	}
	if timely == 0 && (hadTimely || late == 0) {
		s.out.flush()
	} else {
		s.out.flushSoon()
	}
	if timely+late > 0 || sessions > 1 {
		runtime.Gosched() // to the goroutines that this turn has started
	}
}

// begin answers, starts, or refuses the next read of a backlog that has one.
func (s *session) begin(ctx context.Context, now time.Time) {
	switch m, isRefused := s.backlog.take(now); {
	case isRefused:
		s.refuse(ctx, m)
	case m.GetQuestion() != nil:
		s.ask(ctx, m)
	default:
		s.read(ctx, m)
	}
}

func (s *session) refuse(ctx context.Context, m *tenantryv1.SessionRead) {
	method := s.reads
	if m.GetQuestion() != nil {
		method = s.questions.of(m)
	}
	_, call := method.Start(ctx, traceHeader(m))
	result := &tenantryv1.SessionResult{Id: m.GetId()}
	s.endCall(&call, result, errBusy)
	s.out.add(&tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Result{Result: result}}, nil)
}
