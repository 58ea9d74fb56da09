package client

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// A call may ask again after a failure. That is free at a node that keeps up, so a dead or frozen
// node costs no call. At an overloaded node, it needs the budget, so a peak grows by only a tenth.

const (
	// overloadTime is how long a node counts as overloaded after the last sign.
	overloadTime = 2 * time.Second
	// minSilence is the shortest wait whose timeout says anything about the node.
	minSilence = 100 * time.Millisecond
	// callsPerRetry calls earn one retry. A client starts with firstRetries, and saves up to maxSaved.
	callsPerRetry, firstRetries, maxSaved = 10, 10, 100
	// maxAddresses bounds the addresses that a client remembers. Members come and go.
	maxAddresses = 1024

	reasonBusy = "busy"
)

// overloads knows which addresses are overloaded, and has the budget for retries there.
type overloads struct {
	spent atomic.Int64 // in calls; 0 is the balance of a new client

	mu        sync.Mutex
	addresses map[string]*address // by host and port
}

// address is the state of one host and port.
type address struct {
	overloaded moment // by a busy, a timeout, or a new connection that it did not take
	answered   moment
	late       moment // its last answer, if that took over repeatAfter
	pacer      *pacer
	dialer     *dialer
}

func (a *address) isOverloaded() bool { return a.overloaded.isWithin(overloadTime) }

// noteAnswer records a response, and how long it took.
func (a *address) noteAnswer(took time.Duration) {
	a.answered.note()
	if took > repeatAfter {
		a.late.note()
	} else {
		a.late.forget()
	}
}

// isPrompt reports whether nothing suggests that a further request would wait.
func (a *address) isPrompt() bool { return !a.isOverloaded() && !a.late.isWithin(overloadTime) }

// moment is the time of an event. The zero value is long ago.
type moment struct{ at atomic.Pointer[time.Time] }

func (m *moment) note() { m.at.Store(new(time.Now())) }

func (m *moment) forget() { m.at.Store(nil) }

func (m *moment) isWithin(d time.Duration) bool {
	at := m.at.Load()
	return at != nil && time.Since(*at) < d
}

func (o *overloads) of(u *url.URL) *address {
	o.mu.Lock()
	defer o.mu.Unlock()
	a := o.addresses[u.Host]
	if a == nil {
		if o.addresses == nil || len(o.addresses) >= maxAddresses {
			o.addresses = make(map[string]*address)
		}
		a = new(address)
		a.pacer = &pacer{at: a}
		a.dialer = newDialer(a)
		o.addresses[u.Host] = a
	}
	return a
}

// earn counts a call that goes to a node.
func (o *overloads) earn() {
	if o.spent.Load() > (firstRetries-maxSaved)*callsPerRetry {
		o.spent.Add(-1)
	}
}

// spend takes one retry from the budget, and reports whether it had one.
func (o *overloads) spend() bool {
	if o.spent.Add(callsPerRetry) <= firstRetries*callsPerRetry {
		return true
	}
	o.spent.Add(-callsPerRetry)
	return false
}

// admitRetry reports whether a call may send a further request to an address, and counts it.
func (o *overloads) admitRetry(to *url.URL) bool {
	return !o.of(to).isOverloaded() || o.spend()
}

func errNoRetry() error { return busyError("the nodes are overloaded, so the call ends here") }

// busyError returns the error of a call that an overloaded node has not taken.
func busyError(message string) error {
	return connectError(&tenantryv1.BatchGetResult{Error: &tenantryv1.BatchGetError{
		Code: connect.CodeUnavailable.String(), Reason: reasonBusy, Message: message,
	}})
}

// refusalOf returns the error of a node that has refused a request before it knew the protocol.
// It leaves any other response readable.
func refusalOf(res *http.Response) error {
	if res.StatusCode != http.StatusServiceUnavailable {
		return nil
	}
	head, _ := io.ReadAll(io.LimitReader(res.Body, 1<<10)) // the next read gets the error again
	var refusal struct {
		Error  string `json:"error"`
		Reason string `json:"reason"`
	}
	if json.Unmarshal(head, &refusal) == nil && refusal.Reason == reasonBusy {
		_ = res.Body.Close()
		return busyError(refusal.Error)
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(head), res.Body), res.Body}
	return nil
}
