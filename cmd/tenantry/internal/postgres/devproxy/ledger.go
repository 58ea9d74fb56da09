package devproxy

import (
	"slices"
	"strings"
)

// work describes a transaction, as far as the server's answers show it.
type work int

const (
	// untouched has run only commands such as BEGIN and SET. It has no snapshot, and no changes.
	untouched work = iota
	// queried has read. It may also have written, in a function or in a WITH clause.
	queried
	// changed has run a command such as INSERT.
	changed
)

// mark stands for a message of the application that the server has not finished.
type mark int

const (
	// markQuery and markSync each end with ReadyForQuery.
	markQuery mark = iota
	markSync
	// markPart is a message of the extended protocol. It ends with its own reply, or with an error.
	markPart
	// markCopyEnd ends the data of COPY FROM STDIN.
	markCopyEnd
)

// The states in ReadyForQuery.
const (
	statusIdle   = 'I'
	statusOpen   = 'T'
	statusFailed = 'E'
)

// ledger follows the messages of one session. It has no clock and no lock.
type ledger struct {
	pending   []mark
	isCopying bool
	// isDiscarding follows an error in the extended protocol. The server then discards each message
	// before the next Sync, also a simple query.
	isDiscarding bool
	// hasExecuted follows an Execute, which may have begun or ended a transaction. So status is
	// unknown until the next ReadyForQuery.
	hasExecuted bool
	status      byte
	work        work
}

// newLedger starts during the login, which ends with ReadyForQuery.
func newLedger() ledger { return ledger{pending: []mark{markQuery}, status: statusIdle} }

// isBusy reports whether a request of the application is under way.
func (l *ledger) isBusy() bool { return len(l.pending) > 0 || l.isDiscarding || l.hasExecuted }

// isNext reports whether the oldest pending message has that mark.
func (l *ledger) isNext(m mark) bool { return len(l.pending) > 0 && l.pending[0] == m }

// request notes a message of the application.
func (l *ledger) request(f frame) {
	if l.isDiscarding && f.kind() != 'S' {
		return
	}
	switch f.kind() {
	case 'Q', 'F': // Query, FunctionCall
		l.pending = append(l.pending, markQuery)
	case 'S': // Sync, which the server ignores within COPY
		l.isDiscarding = false
		if !l.isCopying {
			l.pending = append(l.pending, markSync)
		}
	case 'c', 'f': // CopyDone, CopyFail; the server ignores them after a failed COPY
		l.isCopying = false
		if len(l.pending) > 0 {
			l.pending = append(l.pending, markCopyEnd)
		}
	case 'd', 'H', 'p': // CopyData, Flush, and a password begin no request
	default:
		l.pending = append(l.pending, markPart)
	}
}

// response notes a message of the server.
func (l *ledger) response(f frame) {
	if l.isNext(markPart) {
		l.endPart(f)
	}
	switch f.kind() {
	case 'C': // CommandComplete
		l.complete(strings.TrimSuffix(string(f.body()), "\x00"))
	case 's', 'V': // PortalSuspended and FunctionCallResponse come without a tag
		l.work = max(l.work, queried)
	case 'G': // CopyInResponse
		l.beginCopy()
	case 'E': // ErrorResponse
		l.isCopying = false
	case 'Z': // ReadyForQuery
		l.ready(f.body())
	}
}

// endPart ends the oldest message of the extended protocol, if f is its last reply.
func (l *ledger) endPart(f frame) {
	switch f.kind() {
	case '1', '2', '3', 'T', 'n': // ParseComplete, BindComplete, CloseComplete, RowDescription, NoData
		l.forget(1)
	case 'C', 'I', 's': // CommandComplete, EmptyQueryResponse, PortalSuspended
		l.hasExecuted = true
		l.forget(1)
	case 'E': // ErrorResponse
		discarded := slices.Index(l.pending, markSync)
		if discarded < 0 {
			l.isDiscarding = true
			discarded = len(l.pending)
		}
		l.forget(discarded)
	}
}

// forget removes the n oldest messages. The end of a COPY has no reply, so it goes with them.
func (l *ledger) forget(n int) {
	l.pending = l.pending[n:]
	for l.isNext(markCopyEnd) {
		l.pending = l.pending[1:]
	}
}

func (l *ledger) complete(tag string) {
	command, _, _ := strings.Cut(tag, " ")
	switch command {
	case "BEGIN", "START", "SAVEPOINT", "RELEASE", "ROLLBACK", "SET", "RESET", "SHOW", "DEALLOCATE":
	case "COMMIT": // the same request may begin the next transaction
		l.work = untouched
	case "SELECT", "DECLARE", "FETCH", "MOVE", "CLOSE", "PREPARE", "EXPLAIN":
		l.work = max(l.work, queried)
	default:
		l.work = changed
	}
}

// beginCopy forgets each Sync before the end of the data. A driver sends one with its Execute,
// because it does not know yet that the statement is a COPY.
func (l *ledger) beginCopy() {
	end := slices.Index(l.pending, markCopyEnd)
	if end < 0 {
		l.isCopying = true
		end = len(l.pending)
	}
	before := slices.DeleteFunc(slices.Clone(l.pending[:end]), func(m mark) bool {
		return m == markSync
	})
	l.pending = append(before, l.pending[end:]...)
}

// ready ends the oldest request.
func (l *ledger) ready(body []byte) {
	for len(l.pending) > 0 {
		oldest := l.pending[0]
		l.forget(1)
		if oldest == markQuery || oldest == markSync {
			break
		}
	}
	// A COPY can fail before it reads its input. The server then answers a Sync that beginCopy forgot.
	l.isDiscarding = false
	l.hasExecuted = false
	if len(body) > 0 {
		l.status = body[0]
	}
	if l.status == statusIdle {
		l.work = untouched
	}
}
