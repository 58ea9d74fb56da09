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

// fakeNode serves a case.
type fakeNode struct {
	tenantryv1connect.UnimplementedCacheServiceHandler
	tenantryv1connect.UnimplementedClusterServiceHandler
	testCase
}

func (n *fakeNode) GetNode(context.Context,
	*tenantryv1.GetNodeRequest) (*tenantryv1.GetNodeResponse, error) {
	if n.Options == nil {
		return new(tenantryv1.GetNodeResponse), nil
	}
	d := &tenantryv1.DecisionSettings{
		ActiveStatuses: []string{"active", "trial"}, HasCosts: !n.Free,
		Options: new(tenantryv1.DecisionOptions),
	}
	res := &tenantryv1.GetNodeResponse{Kinds: []string{kindBalance}, Decisions: d}
	if d.HasCosts {
		res.Kinds = append(res.Kinds, kindCost)
	}
	return res, protojson.Unmarshal(n.Options, d.Options)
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

func (n *fakeNode) start(t *testing.T) *client.Client {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle(tenantryv1connect.NewCacheServiceHandler(n))
	mux.Handle(tenantryv1connect.NewClusterServiceHandler(n))
	server := httptest.NewUnstartedServer(mux)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)

	node, err := client.New(client.Config{Nodes: []string{server.URL}})
	must(t, err)
	t.Cleanup(node.Close)
	return node
}

func (n *fakeNode) report(t *testing.T) *Report {
	t.Helper()
	node := n.start(t)
	settings, err := AskSettings(t.Context(), node)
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

func TestNodeWithoutRulesIsTooOld(t *testing.T) {
	if _, err := AskSettings(t.Context(), new(fakeNode).start(t)); !errors.Is(err, errOldNode) {
		t.Errorf("got %v", err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
