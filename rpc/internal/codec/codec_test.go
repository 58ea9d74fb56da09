package codec

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// TestMarshalMatchesProtobuf compares the encodings byte by byte.
func TestMarshalMatchesProtobuf(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		batch := &tenantryv1.BatchGetResponse{Node: drawText(t), Epoch: drawNumber(t)}
		for range rapid.IntRange(0, 4).Draw(t, "results") {
			r := &tenantryv1.BatchGetResult{Value: drawBytes(t, 300), Freshness: drawFreshness(t)}
			if rapid.Bool().Draw(t, "failed") {
				r.Error = &tenantryv1.BatchGetError{Code: drawText(t), RetryDelay: drawDuration(t)}
			}
			batch.Results = append(batch.Results, r)
		}
		get := &tenantryv1.GetResponse{Value: drawBytes(t, 300), Freshness: drawFreshness(t)}
		peer := &tenantryv1.PeerServiceGetResponse{Node: batch.GetNode(), Epoch: batch.GetEpoch()}
		for _, r := range append(batch.GetResults(), nil) {
			peer.Results = append(peer.Results, &tenantryv1.PeerResult{
				Result: r, Deferred: rapid.Bool().Draw(t, "deferred"),
				StandsIn: rapid.Bool().Draw(t, "stands in"),
			})
		}
		for _, m := range []proto.Message{batch, get, peer, drawPeerRequest(t)} {
			want, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			got, err := Proto{}.MarshalAppend([]byte("prefix"), m)
			if err != nil || string(got) != "prefix"+string(want) {
				t.Fatalf("%v: got %x, want %x, %v", m, got, want, err)
			}
		}
	})
}

func drawPeerRequest(t *rapid.T) *tenantryv1.PeerServiceGetRequest {
	m := &tenantryv1.PeerServiceGetRequest{
		Node: drawText(t), Epoch: drawNumber(t), NoWait: rapid.Bool().Draw(t, "no wait"),
	}
	for range rapid.IntRange(0, 4).Draw(t, "reads") {
		r := &tenantryv1.PeerRead{Tenant: drawText(t), Kind: drawText(t), Key: drawText(t)}
		switch rapid.IntRange(0, 4).Draw(t, "bound") {
		case 1:
			r.MaxAge = drawDuration(t)
		case 2:
			r.MinVersion = drawNumber(t)
		case 3:
			r.After = drawBytes(t, 50)
		}
		m.Reads = append(m.Reads, r)
	}
	return m
}

func drawFreshness(t *rapid.T) *tenantryv1.Freshness {
	if rapid.Bool().Draw(t, "nil") {
		return nil
	}
	f := &tenantryv1.Freshness{
		State:  tenantryv1.Freshness_State(rapid.IntRange(0, 3).Draw(t, "state")),
		Source: tenantryv1.Freshness_Source(rapid.IntRange(0, 4).Draw(t, "source")),
		Age:    drawDuration(t), Token: drawBytes(t, 300), Node: drawText(t), Epoch: drawNumber(t),
	}
	if rapid.Bool().Draw(t, "versioned") {
		f.Version = new(drawNumber(t))
	}
	if d := drawDuration(t); d != nil {
		f.AsOf = &timestamppb.Timestamp{Seconds: d.GetSeconds(), Nanos: d.GetNanos()}
	}
	return f
}

func drawDuration(t *rapid.T) *durationpb.Duration {
	if rapid.Bool().Draw(t, "nil") {
		return nil
	}
	seconds, nanos := rapid.Int64().Draw(t, "seconds"), rapid.Int32().Draw(t, "nanos")
	return &durationpb.Duration{Seconds: seconds, Nanos: nanos}
}

func drawNumber(t *rapid.T) uint64 {
	return rapid.OneOf(rapid.Just(uint64(0)), rapid.Uint64()).Draw(t, "number")
}

func drawText(t *rapid.T) string { return rapid.StringN(0, 20, 100).Draw(t, "text") }

func drawBytes(t *rapid.T, n int) []byte {
	return rapid.SliceOfN(rapid.Byte(), 0, n).Draw(t, "bytes")
}

// FuzzCodec checks that Unmarshal accepts the same bytes as protobuf, with the same result.
func FuzzCodec(f *testing.F) {
	add := func(m proto.Message) {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(b[:len(b)/2])
		f.Add(append(b, b...)) // repeats every field
	}
	add(&tenantryv1.GetRequest{Tenant: "t", Kind: "k", Key: "é"})
	add(&tenantryv1.GetRequest{
		Tenant: "t", Kind: "k", Key: "x", MaxAge: durationpb.New(1), After: []byte("x"),
	})
	items := []*tenantryv1.BatchGetItem{
		{Kind: "k", Key: "a"}, {Kind: "k", Key: "b"}, {}, {Kind: "l", MinVersion: 3},
	}
	add(&tenantryv1.BatchGetRequest{Tenant: "t", Items: items[:3]})
	add(&tenantryv1.BatchGetRequest{Tenant: "t", Items: items})
	add(&tenantryv1.SessionRequest{Ping: 1, Release: []string{"é"}, Reads: []*tenantryv1.SessionRead{
		{Id: 1, Tenant: "t", Item: items[0], Keep: true, Traceparent: "00"}, {},
	}})
	read := &tenantryv1.PeerRead{Tenant: "t", Kind: "k", Key: "é"}
	add(&tenantryv1.PeerServiceGetRequest{
		Node: "n", Epoch: 7, NoWait: true, Reads: []*tenantryv1.PeerRead{read, read},
	})
	add(&tenantryv1.PeerServiceGetRequest{Reads: []*tenantryv1.PeerRead{
		read, {Tenant: "t", MinVersion: 3}, {Traceparent: "00-a-b-01", Tracestate: "a=b"},
	}})
	for _, m := range peerResponses() {
		add(m)
	}
	for _, malformed := range []string{
		"\x0a\x01a\x0a\x01b\x12\x04\x0a\x00\x12\x00",
		"\x0a\x01\xff", // invalid UTF-8
		"\x12\x03\x0a\x01\xff\x12\x03\x0a\x01\xff", // invalid UTF-8 in nested messages
		"\x12\x01\xff",
		"\x1a\x03\x6a\x01\xff",                     // a traceparent
		"\x0a\x06\x0a\x04\x0a\x00\x0a\x00",         // a value twice
		"\x0a\x08\x0a\x06\x12\x01\x08\x12\x01\x10", // freshness twice, truncated
		"\x2b\x34", // an unknown group with the wrong end
		"\x58\xff\xff\xff\xff\xff\xff\xff\xff\xff\x7f", // a number of more than 64 bits
		"\x8a\x80\x80\x80\x80\x01\x00",                 // a field number of more than 32 bits
	} {
		f.Add([]byte(malformed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, pair := range [][2]proto.Message{
			{new(tenantryv1.SessionRequest), new(tenantryv1.SessionRequest)},
			{new(tenantryv1.GetRequest), new(tenantryv1.GetRequest)},
			{new(tenantryv1.BatchGetRequest), new(tenantryv1.BatchGetRequest)},
			{new(tenantryv1.PeerServiceGetRequest), new(tenantryv1.PeerServiceGetRequest)},
			{new(tenantryv1.PeerServiceGetResponse), new(tenantryv1.PeerServiceGetResponse)},
		} {
			err, wantErr := Proto{}.Unmarshal(b, pair[0]), proto.Unmarshal(b, pair[1])
			if (err == nil) != (wantErr == nil) {
				t.Fatalf("got %v, want %v", err, wantErr)
			}
			if diff := cmp.Diff(pair[1], pair[0], protocmp.Transform()); err == nil && diff != "" {
				t.Fatal(diff)
			}
		}
	})
}

func peerResponses() []*tenantryv1.PeerServiceGetResponse {
	full := &tenantryv1.BatchGetResult{Value: []byte("text"), Freshness: &tenantryv1.Freshness{
		State: 1, Source: 2, Age: &durationpb.Duration{Seconds: -1, Nanos: 7},
		AsOf:    &timestamppb.Timestamp{Seconds: 1 << 40, Nanos: -3},
		Version: new(uint64(0)), Token: []byte("token"),
	}}
	named := proto.CloneOf(full)
	named.Freshness.Node, named.Freshness.Epoch = "n", 8
	named.Freshness.Age, named.Freshness.AsOf = durationpb.New(1), nil
	absent := &tenantryv1.BatchGetResult{Error: &tenantryv1.BatchGetError{
		Code: "not_found", Message: "because",
	}}
	var all []*tenantryv1.PeerServiceGetResponse
	for _, results := range [][]*tenantryv1.PeerResult{
		{}, {{Result: full}}, {{Result: named}}, {{}, {}, {}, {}},
		{{Result: full, StandsIn: true}, {Result: absent}, {Deferred: true}},
	} {
		all = append(all, &tenantryv1.PeerServiceGetResponse{Node: "o1", Epoch: 7, Results: results})
	}
	return all
}

// FuzzJSON checks that Unmarshal agrees with protojson, unless it names a field that is meant.
func FuzzJSON(f *testing.F) {
	f.Add([]byte(`{"tenant":"t","lang":[1],"items":[{"key":"a"},{"kind":"k","maxAge":"1s","x":0}]}`))
	f.Add([]byte(`{"items":[{"max-age":"0s"}]}`))
	f.Add([]byte(`{"items":null,"":{}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var got, want tenantryv1.BatchGetRequest
		err := JSON("json").Unmarshal(data, &got)
		wantErr := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, &want)
		switch {
		case err == nil && (wantErr != nil || !proto.Equal(&got, &want)):
			t.Fatalf("%s: got %v, want %v, %v", data, &got, &want, wantErr)
		case err != nil && wantErr == nil && json.Valid(data) && len(data) <= maxFields &&
			!strings.Contains(err.Error(), "may mean"):
			t.Fatalf("%s: %v", data, err)
		}
	})
}
