package dispatch

import (
	"math"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

func TestTokenLimitsOnlyItsEntry(t *testing.T) {
	const ours, other = 1, 2
	e := request.Key{Tenant: "acme", Kind: "role", Key: "admin"}
	versioned := cache.Answer{AsOf: 7, ReadBy: 9, Version: 3, Versioned: true}
	plain := cache.Answer{AsOf: 7, ReadBy: 5 * time.Millisecond}
	for _, test := range []struct {
		name   string
		boot   uint64
		answer cache.Answer
		want   cache.ReadOptions
	}{
		{"own state", ours, plain, cache.ReadOptions{AsOf: 7, ReadBy: 5*time.Millisecond + 7}},
		{"own state with a version", ours, versioned, cache.ReadOptions{
			AsOf: 7, ReadBy: 7 + time.Microsecond, MinVersion: 3,
		}},
		{"another process, with a version", other, versioned, cache.ReadOptions{MinVersion: 3}},
		{"another process, without a version", other, plain, cache.ReadOptions{HasMaxAge: true}},
	} {
		t.Run(test.name, func(t *testing.T) {
			tok, err := decodeToken(appendToken(nil, keyStateOf(test.boot, e, &test.answer)))
			if err != nil {
				t.Fatal(err)
			}
			var got cache.ReadOptions
			p := tok.lookup(e)
			if p == nil {
				t.Fatal("the token has no state of its entry")
			}
			if err := p.applyTo(ours, time.Hour, &got); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Error(diff)
			}
			for _, e := range []request.Key{
				{Tenant: "acme", Kind: "role", Key: "adm"},
				{Tenant: "acme", Kind: "admin", Key: "role"},
				{Tenant: "acm", Kind: "erole", Key: "admin"},
			} {
				if tok.lookup(e) != nil {
					t.Errorf("the token has a state of %v", e)
				}
			}
		})
	}
}

func TestTokenKeepsStricterBounds(t *testing.T) {
	p := keyState{entry: hashKey(request.Key{}), asOf: 7, readBy: 12, version: 3, versioned: true}
	o := cache.ReadOptions{MinVersion: 5}
	if err := p.applyTo(p.processID, 10, &o); err != nil || o.AsOf != 7 || o.ReadBy != 10 ||
		o.MinVersion != 5 {
		t.Errorf("got %+v, %v", o, err)
	}
}

func TestTokenFromTheFutureIsInvalid(t *testing.T) {
	p := keyState{asOf: 11}
	if err := p.applyTo(p.processID, 10, new(cache.ReadOptions)); err == nil {
		t.Error("a token from the future was accepted")
	}
}

func TestTokenRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := rapid.SliceOfN(rapid.Custom(drawState), 1, MaxKeyStates).Draw(t, "parts")
		b := appendToken(nil, parts...)
		if len(b) > tokenHeader+len(parts)*maxKeyStateSize {
			t.Fatalf("%d bytes", len(b))
		}
		got, err := decodeToken(b)
		if err != nil || len(got.states) != len(parts) {
			t.Fatalf("got %+v, %v", got, err)
		}
		for i, p := range parts {
			if got.states[i] != p {
				t.Fatalf("part %d: got %+v, want %+v", i, got.states[i], p)
			}
		}
		if _, err := decodeToken(b[:rapid.IntRange(1, len(b)-1).Draw(t, "cut")]); err == nil {
			t.Fatal("a truncated token was accepted")
		}
	})
}

func drawState(t *rapid.T) keyState {
	p := keyState{
		processID: rapid.Uint64().Draw(t, "boot"), entry: rapid.Uint64().Draw(t, "entry"),
		asOf: time.Duration(rapid.Int64Range(0, math.MaxInt64/2).Draw(t, "position")),
	}
	p.readBy = p.asOf + time.Duration(rapid.Uint32().Draw(t, "lag"))*time.Microsecond
	if p.versioned = rapid.Bool().Draw(t, "versioned"); p.versioned {
		p.version = rapid.Uint64().Draw(t, "version")
	}
	return p
}

func FuzzToken(f *testing.F) {
	f.Add([]byte{})
	f.Add(appendToken(nil, keyState{processID: 1, entry: 2, asOf: 3}))
	versioned := keyState{processID: 1, entry: 2, asOf: 3, version: 4, versioned: true}
	f.Add(appendToken(nil, versioned, keyState{entry: 5}))
	f.Fuzz(func(t *testing.T, b []byte) {
		tok, err := decodeToken(b)
		if err != nil || len(tok.states) == 0 {
			return
		}
		if again := appendToken(nil, tok.states...); string(again) != string(b) {
			t.Errorf("%x was decoded as %x", b, again)
		}
	})
}
