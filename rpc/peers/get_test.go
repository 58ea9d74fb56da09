package peers

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

func TestGetAsksFirstOwner(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		read := &tenantryv1.PeerRead{
			Tenant: "acme", Kind: "role", Key: "a",
			MaxAge: durationpb.New(time.Second), MinVersion: 7, After: []byte("token"),
		}
		got, err := c.Get(t.Context(), c.owners, read)
		want := Answer{
			Result: valueResult("o1").GetResult(), Node: "o1", Epoch: 7, Took: transit,
			Rules: decision.Rules,
		}
		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" || err != nil {
			t.Error(err, diff)
		}
		calls := c.nodes[0].takeCalls()
		if len(calls) != 1 || len(c.nodes[1].takeCalls()) != 0 {
			t.Fatalf("%d calls", len(calls))
		}
		request := &tenantryv1.PeerServiceGetRequest{
			Node: "self", Epoch: 5, Reads: []*tenantryv1.PeerRead{read}, NoWait: true,
		}
		if diff := cmp.Diff(request, calls[0].PeerServiceGetRequest, protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
		if h := calls[0].header; h.Get(NodeHeader) != "self" || h.Get(SecretHeader) != "token-o1" {
			t.Error(h)
		}
	})
}

func TestGetWithoutOwners(t *testing.T) {
	inBubble(t, 0, func(_ *testing.T, c *cluster) { c.wantAnswer(ErrNoOwner.Error(), 0) })
}

func TestGetAsksNextOwnerAtOnceAfterFailure(t *testing.T) {
	unknownState := valueResult("{}")
	unknownState.Result.Freshness.State = 99
	absentWithoutFreshness := errorResult(connect.CodeNotFound)
	absentWithoutFreshness.Result.Freshness = nil
	noFreshness := &tenantryv1.PeerResult{Result: &tenantryv1.BatchGetResult{Value: []byte("{}")}}

	for name, result := range map[string]*tenantryv1.PeerResult{
		"connection refused":       nil,
		"unavailable":              errorResult(connect.CodeUnavailable),
		"internal":                 errorResult(connect.CodeInternal),
		"no result":                {},
		"no freshness":             noFreshness,
		"unknown state":            unknownState,
		"absent without freshness": absentWithoutFreshness,
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 2, func(_ *testing.T, c *cluster) {
				c.nodes[0].alwaysAnswer(result)
				if result == nil {
					c.nodes[0].Kill()
				}
				c.wantAnswer("o2", 2*transit)
			})
		})
	}
}

// invalidResponses returns handlers whose responses no node would send.
func invalidResponses() map[string]http.HandlerFunc {
	raw := func(status int, contentType string, body []byte) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", contentType)
			w.WriteHeader(status)
			_, _ = w.Write(body)
		}
	}
	response := func(results int) []byte {
		m := &tenantryv1.PeerServiceGetResponse{Node: "o1", Rules: decision.Rules}
		for range results {
			m.Results = append(m.Results, valueResult("wrong"))
		}
		b, _ := proto.Marshal(m)
		return b
	}
	return map[string]http.HandlerFunc{
		"no results":   raw(200, "application/proto", nil),
		"two results":  raw(200, "application/proto", response(2)),
		"undecodable":  raw(200, "application/proto", []byte{0xff, 0xff, 0xff}),
		"truncated":    raw(200, "application/proto", response(1)[:20]),
		"html":         raw(200, "text/html", []byte("<html>")),
		"json":         raw(200, "application/json", []byte(`{"results":[{}]}`)),
		"500":          raw(500, "text/plain", []byte("oops")),
		"502":          raw(502, "text/html", []byte("<html>")),
		"404":          raw(404, "application/json", []byte(`{"error":"no such path"}`)),
		"401":          raw(401, "application/json", []byte(`{"code":"unauthenticated","message":"no"}`)),
		"429":          raw(429, "application/json", []byte(`{"code":"resource_exhausted"}`)),
		"invalid JSON": raw(503, "application/json", []byte(`{`)),
		"redirect": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://stranger"+r.URL.Path, http.StatusPermanentRedirect)
		},
		"aborted": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"compressed": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/proto")
			w.Header().Set("Content-Encoding", "gzip")
			_, _ = w.Write(response(1))
		},
	}
}

func TestGetAsksNextOwnerAfterInvalidResponse(t *testing.T) {
	for name, handler := range invalidResponses() {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 2, func(t *testing.T, c *cluster) {
				stranger := c.network.Serve("stranger", http.NotFoundHandler())
				c.nodes[0].handler = handler
				for range 50 {
					c.wantAnswer("o2", 2*transit)
				}
				if requests := stranger.Requests(); requests != nil {
					t.Errorf("another host received the peer secret: %v", requests)
				}
			})
		})
	}
}

// endlessResponse counts the bytes that it could send.
type endlessResponse struct{ sent int }

func (e *endlessResponse) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/proto")
	chunk := bytes.Repeat([]byte("\x1a\x00"), 1<<19)
	for {
		n, err := w.Write(chunk)
		if e.sent += n; err != nil {
			return
		}
	}
}

func TestResponseSizeIsLimited(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		e := new(endlessResponse)
		c.nodes[0].handler = e
		c.wantAnswer("o2", 2*transit)
		c.stop()
		synctest.Wait()
		if e.sent > maxResponseBytes+4<<20 {
			t.Errorf("read %d bytes", e.sent)
		}
	})
}

func TestGetReturnsFinalErrors(t *testing.T) {
	for _, code := range []connect.Code{
		connect.CodeNotFound, connect.CodeFailedPrecondition, connect.CodeInvalidArgument,
		connect.CodeResourceExhausted,
	} {
		inBubble(t, 2, func(t *testing.T, c *cluster) {
			c.nodes[0].alwaysAnswer(errorResult(code))
			c.wantAnswer(code.String()+" from o1", transit)
			if len(c.nodes[1].takeCalls()) != 0 {
				t.Errorf("%v: asked the second owner too", code)
			}
		})
	}
}

func TestGetReturnsFirstErrorIfAllOwnersFail(t *testing.T) {
	inBubble(t, 3, func(_ *testing.T, c *cluster) {
		c.nodes[0].Kill()
		c.nodes[1].alwaysAnswer(errorResult(connect.CodeUnavailable))
		c.nodes[2].alwaysAnswer(errorResult(connect.CodeInternal))
		c.wantAnswer("unavailable from o2", 3*transit)
	})
}

func TestGetRepeatsDeferredRead(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.warmUp()
		c.nodes[0].takeCalls()
		const originTime = minOriginHedge - 10*transit
		c.nodes[0].answerWith(originValue("slow", originTime))
		start := time.Now()
		a, err := c.Get(t.Context(), c.owners, newRead())
		if answerText(a, err) != "slow" || time.Since(start) != originTime+2*transit ||
			a.Took != originTime+transit {
			t.Error(answerText(a, err), time.Since(start), a.Took)
		}
		calls := c.nodes[0].takeCalls()
		if len(calls) != 2 || !calls[0].GetNoWait() || calls[1].GetNoWait() || calls[1].timeout != 0 {
			t.Error(calls)
		}
		if len(c.nodes[1].takeCalls()) != 0 {
			t.Error("asked the second owner too")
		}
		c.nodes[0].alwaysAnswer(deferredResult()) // invalid for a call that may wait
		c.wantAnswer("o2", 3*transit)
	})
}

func TestGetEndsWithItsContext(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.warmUp()
		originReads := make(chan error, 1)
		c.nodes[0].answerWith(func(
			ctx context.Context, req *tenantryv1.PeerServiceGetRequest,
		) *tenantryv1.PeerResult {
			if req.GetNoWait() {
				return deferredResult()
			}
			sleep(ctx, time.Minute)
			originReads <- ctx.Err()
			return valueResult("late")
		})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		start := time.Now()
		if got := c.get(ctx); got != context.Canceled.Error() || time.Since(start) != time.Second {
			t.Error(got, time.Since(start))
		}
		if err := <-originReads; err == nil || time.Since(start) > time.Second+transit {
			t.Errorf("the owner still read the origin: %v after %v", err, time.Since(start))
		}

		ctx, cancel = context.WithTimeout(t.Context(), 700*time.Millisecond)
		defer cancel()
		c.nodes[0].takeCalls()
		if got := c.get(ctx); got != context.DeadlineExceeded.Error() {
			t.Error(got)
		}
		<-originReads
		calls := c.nodes[0].takeCalls()
		if len(calls) != 2 || calls[1].timeout < 600*time.Millisecond ||
			calls[1].timeout > 700*time.Millisecond {
			t.Errorf("the owner did not get the deadline: %v", calls)
		}

		c.nodes[0].Freeze()
		ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		start = time.Now()
		got := c.get(ctx)
		if took := time.Since(start); got != context.DeadlineExceeded.Error() ||
			took != 50*time.Millisecond {
			t.Error(got, took)
		}
	})
}

func TestGetCancelsOriginReadAfterHedgeAnswers(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.warmUp()
		originReads := make(chan error, 1)
		c.nodes[0].answerWith(func(
			ctx context.Context, req *tenantryv1.PeerServiceGetRequest,
		) *tenantryv1.PeerResult {
			if req.GetNoWait() {
				sleep(ctx, 50*time.Millisecond)
				return deferredResult()
			}
			sleep(ctx, time.Minute)
			originReads <- ctx.Err()
			return valueResult("late")
		})
		c.nodes[1].answerWith(func(
			ctx context.Context, _ *tenantryv1.PeerServiceGetRequest,
		) *tenantryv1.PeerResult {
			sleep(ctx, 100*time.Millisecond)
			return valueResult("o2")
		})
		c.wantAnswer("o2", 200*time.Millisecond)
		synctest.Wait()
		select {
		case err := <-originReads:
			if !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		default:
			t.Error("the first owner still reads the origin")
		}
	})
}

func TestHedgeBudgetLimitsReadsFromMemory(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		var n atomic.Int64
		c.nodes[0].answerWith(func(
			ctx context.Context, _ *tenantryv1.PeerServiceGetRequest,
		) *tenantryv1.PeerResult {
			if n.Add(1)%12 == 0 {
				sleep(ctx, 90*time.Millisecond)
			}
			return valueResult("o1")
		})
		const reads = 1500
		for range reads {
			if got := c.get(t.Context()); got != "o1" && got != "o2" {
				t.Fatal(got)
			}
		}
		if hedges := len(c.nodes[1].takeCalls()); hedges < 20 || hedges > reads/hedgeCost {
			t.Errorf("%d hedges of %d reads", hedges, reads)
		}
	})
}

func TestEveryCallHasThePeerSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) { cfg.Secret = "the cluster's" })
		defer c.stop()
		var headers []http.Header
		record := func(w http.ResponseWriter, r *http.Request) {
			headers = append(headers, r.Header.Clone())
			w.WriteHeader(http.StatusTeapot)
		}
		c.nodes[0].handler, c.nodes[1].handler = http.HandlerFunc(record), http.HandlerFunc(record)
		c.wantAnswer(ErrNoOwner.Error(), 2*transit)
		_ = c.Activity(t.Context(), c.owners[0], nil)
		client := c.Cluster(c.owners[0])
		_, _ = client.ListMembers(t.Context(), &tenantryv1.ListMembersRequest{})
		if stream, err := client.WatchRing(t.Context(), &tenantryv1.WatchRingRequest{}); err == nil {
			stream.Receive()
			_ = stream.Close()
		}
		if len(headers) < 5 {
			t.Fatalf("%d calls", len(headers))
		}
		for _, h := range headers {
			if h.Get(SecretHeader) != "the cluster's" || h.Get(NodeHeader) != "self" {
				t.Error(h)
			}
		}
	})
}

func TestMetrics(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.warmUp()
		c.nodes[0].Kill()
		c.wantAnswer("o2", 2*transit)
		c.nodes[1].alwaysAnswer(errorResult(connect.CodeNotFound))
		c.wantAnswer("not_found from o2", 2*transit)
		c.nodes[1].Kill()
		c.wantAnswer(ErrNoOwner.Error(), 2*transit)
		families, err := c.registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := make(map[string]float64)
		for _, f := range families {
			for _, m := range f.GetMetric() {
				for _, l := range m.GetLabel() {
					name := strings.TrimPrefix(f.GetName(), "tenantry_forward")
					if n := m.GetCounter().GetValue(); n > 0 {
						got[name+" "+l.GetValue()] = n
					}
				}
			}
		}
		want := map[string]float64{
			"s_total answered": 101, "s_total error": 1, "s_total no_owner": 1, "_faults_total connect": 2,
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	})
}
