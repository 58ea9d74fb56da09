package explain

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
)

// Settings say which entries the decisions of a node read.
type Settings struct {
	rules    rpc.Rules
	hasCosts bool
	kinds    []string // without the on-demand ones
}

// AskSettings returns the settings of a node. Cfg is the configuration of its client.
func AskSettings(ctx context.Context, node *client.Client, cfg client.Config) (Settings, error) {
	state, err := node.Node(ctx)
	if err != nil {
		return Settings{}, err
	}
	if d := state.GetDecisions(); d != nil {
		rules := newRules(d.GetActiveStatuses(), d.GetOptions())
		return Settings{rules, d.GetHasCosts(), state.GetKinds()}, nil
	}
	pong, err := ping(ctx, cfg)
	if err != nil {
		return Settings{}, fmt.Errorf(
			"this node tells its rules only over HTTP/2, so call its rpc port directly: %w", err)
	}
	rules := newRules(pong.GetActiveStatuses(), pong.GetOptions())
	return Settings{rules, slices.Contains(state.GetKinds(), kindCost), state.GetKinds()}, nil
}

func newRules(active []string, o *tenantryv1.DecisionOptions) rpc.Rules {
	rules := rpc.Rules{ActiveStatuses: active, Options: rpc.DecisionOptions{
		Plan: o.GetPlan(), Exceptions: o.GetExceptions(), Unlimited: o.GetUnlimited(),
	}}
	switch o.GetPayer() {
	case tenantryv1.DecisionOptions_PAYER_ACCOUNT:
		rules.Options.Payer = rpc.PayerAccount
	case tenantryv1.DecisionOptions_PAYER_TENANT:
		rules.Options.Payer = rpc.PayerTenant
	default:
		rules.Options.Payer = rpc.PayerUser
	}
	return rules
}

// ping returns the first pong of a session. Nodes of 0.5.0 have their settings only there.
func ping(ctx context.Context, cfg client.Config) (*tenantryv1.SessionPong, error) {
	token, err := cfg.Token(ctx)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: cfg.TLS.Clone(),
		Protocols: new(http.Protocols), DisableKeepAlives: true,
	}
	transport.Protocols.SetHTTP2(true)
	transport.Protocols.SetUnencryptedHTTP2(true)
	service := tenantryv1connect.NewSessionServiceClient(&http.Client{Transport: transport},
		cfg.Nodes[0])

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ctx, call := connect.NewClientContext(ctx)
	if token != "" {
		call.RequestHeader().Set("Authorization", "Bearer "+token)
	}
	stream, err := service.Session(ctx)
	if err != nil {
		return nil, err
	}
	// The transport ignores the context while it waits for more of the request.
	context.AfterFunc(ctx, func() { _ = stream.CloseRequest() })
	_ = stream.Send(&tenantryv1.SessionRequest{Ping: 1}) // Receive has the cause of a failure
	res, err := stream.Receive()
	if err != nil {
		return nil, err
	}
	for _, event := range res.GetEvents() {
		if pong := event.GetPong(); pong != nil {
			return pong, nil
		}
	}
	return nil, errors.New("the session began without a pong")
}
