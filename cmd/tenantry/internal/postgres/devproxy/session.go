package devproxy

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgproto3"
)

// session relays one connection of the application.
type session struct {
	user, database string
	app, server    net.Conn
	// turn has a value while the application has a request under way, or while a visit lasts. A
	// channel serves those who wait in their order, so neither side starves the other.
	turn   chan struct{}
	closed chan struct{}
	// quiet keeps a request to cancel apart from a visit. It could hit the visit's SAVEPOINT, and
	// so fail the transaction.
	quiet sync.Mutex

	mu     sync.Mutex
	ledger ledger
	key    []byte    // of BackendKeyData
	guest  *exchange // nil unless a visit awaits answers
}

// exchange is one request of a visit.
type exchange struct {
	each  func(frame)   // gets the answers before ReadyForQuery
	ready chan struct{} // closes after them
}

func newSession(first greeting, app, server net.Conn) *session {
	user, database := first.login()
	s := &session{
		user: user, database: database, app: app, server: server,
		turn: make(chan struct{}, 1), closed: make(chan struct{}), ledger: newLedger(),
	}
	s.turn <- struct{}{} // for the login
	return s
}

// run relays until one side ends, and then closes both. It calls onWrite whenever the application
// writes rows.
func (s *session) run(onWrite func(database string)) {
	var requests sync.WaitGroup
	requests.Go(func() {
		s.relayRequests()
		_ = s.server.Close()
	})
	s.relayResponses(onWrite)
	close(s.closed)
	_ = s.server.Close()
	_ = s.app.Close()
	requests.Wait()
}

func (s *session) relayRequests() {
	scanner := newScanner(s.app)
	for scanner.Scan() {
		for f := range frames(scanner.Bytes()) {
			if !s.admit(f) {
				return
			}
		}
		if _, err := s.server.Write(scanner.Bytes()); err != nil {
			return
		}
	}
}

// admit notes a message of the application, which must have the turn. It returns false if the
// session has ended first.
func (s *session) admit(f frame) bool {
	s.mu.Lock()
	hasTurn := s.ledger.isBusy()
	if hasTurn {
		s.ledger.request(f)
	}
	s.mu.Unlock()
	if hasTurn {
		return true
	}

	select {
	case s.turn <- struct{}{}:
	case <-s.closed:
		return false
	}
	s.mu.Lock()
	s.ledger.request(f)
	keepsTurn := s.ledger.isBusy()
	s.mu.Unlock()
	if !keepsTurn {
		<-s.turn
	}
	return true
}

func (s *session) relayResponses(onWrite func(database string)) {
	var out []byte
	scanner := newScanner(s.server)
	for scanner.Scan() {
		out = out[:0]
		for f := range frames(scanner.Bytes()) {
			if !s.note(f) {
				continue
			}
			if writesRows(f) {
				onWrite(s.database)
			}
			out = append(out, withoutChannelBinding(f)...)
		}
		if len(out) == 0 {
			continue
		}
		if _, err := s.app.Write(out); err != nil {
			return
		}
	}
}

// note takes a message of the server, and reports whether it belongs to the application. The ledger
// changes before the application can react, so a decision sees each statement that has returned.
func (s *session) note(f frame) bool {
	s.mu.Lock()
	guest := s.guest
	wasBusy := s.ledger.isBusy()
	switch {
	case guest != nil && f.kind() == 'Z': // ReadyForQuery
		s.guest = nil
	case guest != nil:
	case f.kind() == 'K': // BackendKeyData
		s.key = bytes.Clone(f.body())
	default:
		s.ledger.response(f)
	}
	endsTurn := wasBusy && !s.ledger.isBusy()
	s.mu.Unlock()

	switch {
	case endsTurn:
		<-s.turn
	case guest != nil && f.kind() == 'Z':
		close(guest.ready)
	case guest != nil:
		guest.each(f)
	}
	return guest == nil
}

// ask sends a request that ends with Sync, and awaits its answers. The caller has the turn.
func (s *session) ask(request []byte, each func(frame)) error {
	e := &exchange{each: each, ready: make(chan struct{})}
	s.mu.Lock()
	s.guest = e
	s.mu.Unlock()
	if _, err := s.server.Write(request); err != nil {
		_ = s.server.Close()
	}
	select {
	case <-e.ready:
		return nil
	case <-s.closed:
		return io.ErrUnexpectedEOF
	}
}

// transaction returns the status and the work of the transaction.
func (s *session) transaction() (byte, work) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ledger.status, s.ledger.work
}

// pid returns the ID of the server's process, or "" before the login.
func (s *session) pid() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.key) < 4 {
		return ""
	}
	return strconv.Itoa(int(binary.BigEndian.Uint32(s.key)))
}

func (s *session) hasKey(key []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return bytes.Equal(s.key, key)
}

// withoutChannelBinding removes SCRAM-SHA-256-PLUS from the server's offer. A server makes it on a
// connection with TLS, and libpq refuses it on one without.
func withoutChannelBinding(f frame) frame {
	var offer pgproto3.AuthenticationSASL
	if f.kind() != 'R' || offer.Decode(f.body()) != nil { // Authentication
		return f
	}
	offer.AuthMechanisms = slices.DeleteFunc(offer.AuthMechanisms, func(name string) bool {
		return strings.HasSuffix(name, "-PLUS")
	})
	return encode(nil, &offer)
}
