package devproxy

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"

	"github.com/jackc/pgx/v5/pgproto3"
)

// FuzzFrames reads bytes as the messages of both sides. They pass unchanged, however they arrive.
func FuzzFrames(f *testing.F) {
	f.Add(encode(nil, &pgproto3.Query{String: "copy"}, &pgproto3.CopyInResponse{}, &pgproto3.Sync{},
		&pgproto3.CopyDone{}, &pgproto3.CommandComplete{}, &pgproto3.ReadyForQuery{TxStatus: 'T'}))
	f.Add(encode(nil, &pgproto3.AuthenticationSASL{AuthMechanisms: []string{"A-PLUS", "A"}}))
	f.Add(encode(nil, &pgproto3.Parse{}, &pgproto3.Query{}, &pgproto3.ErrorResponse{},
		&pgproto3.Query{}, &pgproto3.Sync{}, &pgproto3.ReadyForQuery{TxStatus: 'E'}))
	f.Add([]byte("Z\x00\x00\x00\x04Q\x00\x00\x00\x03"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var passed []byte
		l := newLedger()
		scanner := newScanner(iotest.OneByteReader(bytes.NewReader(data)))
		for scanner.Scan() {
			for f := range frames(scanner.Bytes()) {
				l.request(f)
				l.response(f)
				writesRows(f)
				withoutChannelBinding(f)
				passed = append(passed, f...)
			}
		}
		if !bytes.HasPrefix(data, passed) {
			t.Fatalf("%q passes as %q", data, passed)
		}
		if _, token, err := splitFrames(data, false); err == nil && !bytes.Equal(token, passed) {
			t.Fatalf("%q passes as %q in pieces, and as %q at once", data, passed, token)
		}
	})
}

func FuzzGreeting(f *testing.F) {
	login := &pgproto3.StartupMessage{
		ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "app"},
	}
	f.Add(encode(nil, &pgproto3.GSSEncRequest{}, &pgproto3.SSLRequest{}, login))
	f.Fuzz(func(t *testing.T, data []byte) {
		g, err := readGreeting(struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(data), io.Discard})
		if err != nil {
			return
		}
		_, database := g.login()
		if !bytes.Contains(data, g) || g.code() == tlsCode || !bytes.Contains(g, []byte(database)) {
			t.Fatalf("%q gives %q", data, g)
		}
	})
}
