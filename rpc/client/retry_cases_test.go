package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	connectrpc "connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// The file of the cases explains their words.
func TestRetryCasesOfAllLibraries(t *testing.T) {
	text, err := os.ReadFile("../internal/retry/testdata/libraries.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		given, want, _ := strings.Cut(line, " -> ")
		call, replies, _ := strings.Cut(given, ": ")
		synctest.Test(t, func(t *testing.T) {
			script := &replyScript{replies: strings.Split(replies, " | ")}
			lib, calls := clientOfReplies(t, script), 1
			if call == "peak" {
				call, calls = "decision", 300
			}
			for range calls {
				if got := describeCall(t.Context(), lib, call); got != want {
					t.Fatalf("%s: got %q, want %q", given, got, want)
				}
			}
			if script.requests > calls+calls/10+20 {
				t.Errorf("%s: %d requests", given, script.requests)
			}
		})
	}
}

// clientOfReplies returns a client with a node for each reply.
func clientOfReplies(t *testing.T, script *replyScript) *client.Client {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle(tenantryv1connect.NewCacheServiceHandler(script))
	mux.Handle(tenantryv1connect.NewEntitlementServiceHandler(script))
	mux.Handle(tenantryv1connect.NewDecisionServiceHandler(script))
	network := new(rpctest.Network)
	config := client.Config{Transport: network}
	for i := range script.replies {
		network.Serve(fmt.Sprint("n", i), mux)
		config.Nodes = append(config.Nodes, fmt.Sprint("http://n", i))
	}
	return new(logBuffer).client(t, config)
}

func describeCall(ctx context.Context, lib *client.Client, call string) string {
	call, isTolerant := strings.CutPrefix(call, "tolerant ")
	if isTolerant {
		lib = lib.WithAcceptStale(time.Hour)
	}
	call, isCurrent := strings.CutPrefix(call, "current ")
	if isCurrent {
		lib = lib.WithCurrent()
	}
	var entry client.Entry
	var err error
	all := make([]client.Authorization, 1)
	switch call {
	case "read":
		entry, err = lib.Get(ctx, "acme", "config", "a")
	case "decision":
		all[0], err = lib.Authorize(ctx, "acme", "0", "ann")
	default:
		all, err = lib.AuthorizeMany(ctx, "acme", []string{"0", "1"}, "ann")
	}
	level := func(f *tenantryv1.Freshness) string { return strings.ToLower(f.GetState().String()) }
	switch {
	case errors.Is(err, client.ErrNotFound):
		return "absent"
	case isTooOld(err):
		return "too old"
	case isUnavailable(err):
		return "unavailable"
	case err != nil:
		return err.Error()
	case call == "read":
		return level(entry.Freshness) + " " + string(entry.Value)
	}
	words := []string{level(all[0].Freshness)}
	for _, a := range all {
		words = append(words, map[bool]string{true: "yes", false: "no"}[a.Allowed])
	}
	return strings.Join(words, " ")
}

// isTooOld reports whether an error asks for the upgrade of a node that is too old.
func isTooOld(err error) bool {
	return isUnavailable(err) && client.Reason(err) == "old_node" &&
		strings.Contains(err.Error(), "too old for this library; upgrade it to 0.8.0")
}

// replyScript sends its replies in turn, whichever node gets the request. It repeats the last.
type replyScript struct {
	tenantryv1connect.UnimplementedCacheServiceHandler
	tenantryv1connect.UnimplementedEntitlementServiceHandler

	replies  []string
	requests int
	rules    uint32 // of the last reply
}

// next returns the freshness and the other words of an answer, or an error.
func (s *replyScript) next() (*tenantryv1.Freshness, []string, error) {
	s.requests++
	words := strings.Fields(s.replies[0])
	if len(s.replies) > 1 {
		s.replies = s.replies[1:]
	}
	s.rules = 3
	isCurrent := true
	switch words[0] {
	case "outdated":
		s.rules = 2
		words[0] = "fresh"
	case "unversioned":
		s.rules = 0
		words[0] = "fresh"
	case "noncurrent":
		isCurrent = false
		words[0] = "fresh"
	}
	e := &request.Error{Code: connectrpc.CodeUnavailable, Reason: "connect"}
	switch words[0] {
	case "cold", "changed":
		e.Knowledge = &tenantryv1.Knowledge{OfChange: words[0] == "changed"}
	case "refused", "mixed":
		e.Reason = request.ReasonStale
		e.Knowledge = &tenantryv1.Knowledge{OfChange: words[0] == "mixed"}
	case "busy":
		e.Reason = "busy"
	case "untold":
	default:
		state := tenantryv1.Freshness_State_value[strings.ToUpper(words[0])]
		f := &tenantryv1.Freshness{State: tenantryv1.Freshness_State(state), Current: isCurrent}
		if words[1] != "absent" {
			return f, words[1:], nil
		}
		e = request.Absent(request.Key{}, f)
	}
	return nil, nil, e.ToConnect()
}

func (s *replyScript) Get(context.Context,
	*tenantryv1.GetRequest) (*tenantryv1.GetResponse, error) {
	f, words, err := s.next()
	return &tenantryv1.GetResponse{Value: []byte(strings.Join(words, "")), Freshness: f}, err
}

func (s *replyScript) Authorize(context.Context,
	*tenantryv1.AuthorizeRequest) (*tenantryv1.AuthorizeResponse, error) {
	f, words, err := s.next()
	return &tenantryv1.AuthorizeResponse{
		Allowed: err == nil && words[0] == "yes", Freshness: f, Rules: s.rules,
	}, err
}

func (s *replyScript) AuthorizeMany(context.Context,
	*tenantryv1.AuthorizeManyRequest) (*tenantryv1.AuthorizeManyResponse, error) {
	f, words, err := s.next()
	res := &tenantryv1.AuthorizeManyResponse{Freshness: f, Rules: s.rules}
	for _, word := range words {
		res.Results = append(res.Results, &tenantryv1.AuthorizeManyResult{Allowed: word == "yes"})
	}
	return res, err
}
