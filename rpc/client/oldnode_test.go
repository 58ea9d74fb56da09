package client_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"

	connectrpc "connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

type sessionStream = connectrpc.BidiStream[tenantryv1.SessionRequest, tenantryv1.SessionResponse]

// pongWithoutQuestions serves a session whose pongs lack takes_questions. Its documents allow all.
func pongWithoutQuestions(_ context.Context, stream *sessionStream) error {
	for {
		req, err := stream.Receive()
		if err != nil {
			return err
		}
		pong := &tenantryv1.SessionPong{
			Ping: req.GetPing(), LeaseMs: 1000, Rules: decision.SessionRules,
			ActiveStatuses: []string{"active"},
		}
		events := []*tenantryv1.SessionEvent{{What: &tenantryv1.SessionEvent_Pong{Pong: pong}}}
		for _, read := range req.GetReads() {
			result := &tenantryv1.SessionResult{Id: read.GetId(), Result: &tenantryv1.BatchGetResult{
				Value:     []byte(anyDocument),
				Freshness: &tenantryv1.Freshness{State: tenantryv1.Freshness_FRESH},
			}}
			events = append(events,
				&tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Result{Result: result}})
		}
		if err := stream.Send(&tenantryv1.SessionResponse{Events: events}); err != nil {
			return err
		}
	}
}

func TestOldNodeGivesNoInputsForADecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const procedure = tenantryv1connect.SessionServiceSessionProcedure
		mux := http.NewServeMux()
		mux.Handle(procedure, connectrpc.NewBidiStreamHandler(procedure, pongWithoutQuestions))
		mux.Handle(tenantryv1connect.NewEntitlementServiceHandler(
			&replyScript{replies: []string{"outdated yes"}}))
		network := new(rpctest.Network)
		network.Serve("n0", mux)
		var log logBuffer
		lib := log.client(t, client.Config{
			Nodes: []string{"http://n0"}, Transport: network, NearCache: everyTenant,
		})
		if a, err := lib.Authorize(t.Context(), "acme", "good", "good"); !isTooOld(err) {
			t.Errorf("got %+v, %v", a, err)
		}
		log.expectOneLine(t, "upgrade it to 0.8.0")
	})
}

// The nodes send empty messages, which name no rules.
func TestCreditCheckWithoutRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNodes(t)
		defer n.Close()
		if credits, err := n.CheckCredits(t.Context(), "acme", "op", "ann"); !isTooOld(err) {
			t.Errorf("got %+v, %v", credits, err)
		}
	})
}
