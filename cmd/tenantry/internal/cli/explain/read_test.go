package explain

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/encoding/protojson"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
)

// testCase is about the user bob of the tenant acme.
type testCase struct {
	Name        string
	Options     json.RawMessage
	Free, Stale bool
	// Entries has a value with single quotes, or the code of an error. Other items are absent.
	Entries map[string]string
	// Want has some members of the report.
	Want json.RawMessage
}

// fakeNode serves a case as a node of 0.5.0, which has its settings only in a session.
type fakeNode struct {
	tenantryv1connect.UnimplementedCacheServiceHandler
	tenantryv1connect.UnimplementedClusterServiceHandler
	testCase
}

func (n *fakeNode) GetNode(context.Context,
	*tenantryv1.GetNodeRequest) (*tenantryv1.GetNodeResponse, error) {
	if n.Free {
		return &tenantryv1.GetNodeResponse{Kinds: []string{kindBalance}}, nil
	}
	return &tenantryv1.GetNodeResponse{Kinds: []string{kindBalance, kindCost}}, nil
}

func (n *fakeNode) Session(_ context.Context,
	stream *connect.BidiStream[tenantryv1.SessionRequest, tenantryv1.SessionResponse]) error {
	if stream.RequestHeader().Get("Authorization") != "Bearer secret" {
		return errors.New("no token")
	}
	pong := &tenantryv1.SessionPong{
		ActiveStatuses: []string{"active", "trial"}, Options: new(tenantryv1.DecisionOptions),
	}
	if err := protojson.Unmarshal(n.Options, pong.Options); err != nil {
		return err
	}
	event := &tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Pong{Pong: pong}}
	return stream.Send(&tenantryv1.SessionResponse{Events: []*tenantryv1.SessionEvent{event}})
}

func (n *fakeNode) BatchGet(_ context.Context,
	req *tenantryv1.BatchGetRequest) (*tenantryv1.BatchGetResponse, error) {
	r := new(tenantryv1.BatchGetResult)
	if n.Stale {
		r.Freshness = &tenantryv1.Freshness{State: tenantryv1.Freshness_STALE}
	}
	switch entry := n.Entries[req.Items[0].Kind+"/"+req.Items[0].Key]; {
	case entry == "":
		r.Error = &tenantryv1.BatchGetError{Code: "not_found"}
	case entry[0] == '{':
		r.Value = []byte(strings.ReplaceAll(entry, "'", `"`))
	default:
		r.Error = &tenantryv1.BatchGetError{Code: entry, Message: "a reason"}
	}
	return &tenantryv1.BatchGetResponse{Results: []*tenantryv1.BatchGetResult{r}}, nil
}

func (n *fakeNode) report(t *testing.T) *Report {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle(tenantryv1connect.NewCacheServiceHandler(n))
	mux.Handle(tenantryv1connect.NewClusterServiceHandler(n))
	mux.Handle(tenantryv1connect.NewSessionServiceHandler(n))
	server := httptest.NewUnstartedServer(mux)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()

	cfg := client.Config{Nodes: []string{server.URL}, Token: client.StaticToken("secret")}
	node, err := client.New(cfg)
	must(t, err)
	defer node.Close()
	settings, err := AskSettings(t.Context(), node, cfg)
	must(t, err)
	report, err := Read(t.Context(), node, settings, "acme", "bob")
	must(t, err)
	return report
}

func TestCases(t *testing.T) {
	text, err := os.ReadFile("testdata/cases.json")
	must(t, err)
	var cases []testCase
	must(t, json.Unmarshal(text, &cases))
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			var want Report
			var named map[string]any
			must(t, json.Unmarshal(c.Want, &want))
			must(t, json.Unmarshal(c.Want, &named))
			others := cmp.FilterPath(func(p cmp.Path) bool {
				_, isNamed := named[strings.ToLower(p.String())]
				return len(p) == 2 && !isNamed
			}, cmp.Ignore())
			got := (&fakeNode{testCase: c}).report(t)
			if diff := cmp.Diff(want, *got, others, cmpopts.IgnoreTypes(Freshness{})); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
