// Package faults is internal to Tenantry. It remembers what goes wrong for each tenant, and decides
// which faults to log.
//
// A fault begins with a failure and is over with the next success of the same source, such as the
// list of a kind. The log gets one line for each of the two. While a fault continues, it gets one
// line a minute, and less and less about a fault that comes and goes.
//
// Memory and log lines are bounded, even if 100,000 tenants fail at once: 1,024 tenants with eight
// faults each are remembered for ten minutes, and the log gets 20 lines at once and then one every
// ten seconds. Each line says how many others were left out.
//
// A [Log] is safe for concurrent use and starts no goroutines.
package faults

import (
	"cmp"
	"container/list"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

const (
	maxTenants = 1024
	maxFaults  = 8 // of a tenant
	memory     = 10 * time.Minute
	// repeatInterval is the time between two lines about the same topic of a tenant.
	repeatInterval = time.Minute
	// The log gets at most lineBurst lines about failures at once, and then one per lineInterval.
	lineBurst    = 20
	lineInterval = 10 * time.Second
)

// Fault is something that goes wrong, or went wrong lately.
type Fault struct {
	// Tenant is empty if the fault concerns the whole node.
	Tenant string
	// Kind is empty if the fault concerns no single kind.
	Kind string
	// Source names the failing part, such as "list". Its next success ends the fault. A fault without
	// a source is over at once.
	Source string
	// Key is the key of the item, if only its next success ends the fault.
	Key string
	// Reason is a stable word. docs/faults.md lists all of them.
	Reason string
	// Text describes the last failure for operators. It may contain internal addresses.
	Text string
	// Response describes the last response of the origin, if there was one.
	Response string

	// The [Log] sets the fields below.

	// Failures counts the failures.
	Failures int
	// First and Last are the times of the first and the last failure.
	First, Last time.Time
	Over        bool
	// LeftOut is the number of faults that were not logged since the last line.
	LeftOut int
}

// Log remembers faults. Create it with [New].
type Log struct {
	// failing is the number of remembered tenants. Without any, a success takes no lock.
	failing atomic.Int64

	mu      sync.Mutex
	tenants map[string]*list.Element // of *tenantFaults
	recent  list.List                // of *tenantFaults, the last failure first
	lines   *rate.Limiter
	leftOut int
}

// tenantFaults are the faults of one tenant.
type tenantFaults struct {
	tenant  string
	last    time.Time
	faults  []*record
	silence map[topic]*silence
}

// topic is the subject of lines in the log.
type topic struct{ source, reason string }

type record struct {
	Fault
	logged bool // the end must be logged too
}

// silence is the time without lines about a topic.
type silence struct {
	until time.Time
	ends  int // how often such a fault was over
}

// New returns an empty log.
func New() *Log {
	return &Log{
		tenants: make(map[string]*list.Element),
		lines:   rate.NewLimiter(rate.Every(lineInterval), lineBurst),
	}
}

// Failed records a failure. It returns the fault, and whether the caller must log it.
func (l *Log) Failed(f Fault) (_ Fault, log bool) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.touch(f.Tenant, now)
	r := t.find(&f)
	if r == nil || r.Over {
		f.First = now
		r = t.replace(r, &record{Fault: f})
	}
	r.Text, r.Response, r.Last, r.Over = f.Text, f.Response, now, f.Source == ""
	r.Failures++
	s := t.silence[topic{f.Source, f.Reason}]
	if s == nil {
		s = new(silence)
		t.silence[topic{f.Source, f.Reason}] = s
	}
	if now.Before(s.until) {
		return r.Fault, false
	}
	s.until = now.Add(repeatInterval)
	if !l.lines.AllowN(now, 1) {
		l.leftOut++
		return r.Fault, false
	}
	r.logged = true
	return l.line(r), true
}

// line returns a fault for the log. The caller holds mu.
func (l *Log) line(r *record) Fault {
	f := r.Fault
	f.LeftOut, l.leftOut = l.leftOut, 0
	return f
}

// Succeeded ends the faults of a source. It returns those whose end the caller must log.
func (l *Log) Succeeded(tenant, kind, source, key string) (over []Fault) {
	if l.failing.Load() == 0 {
		return nil
	}
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.tenants[tenant]
	if e == nil {
		return nil
	}
	t := e.Value.(*tenantFaults)
	for _, r := range t.faults {
		if r.Over || r.Kind != kind || r.Source != source || r.Key != "" && r.Key != key {
			continue
		}
		if r.Over = true; r.logged {
			over = append(over, l.line(r))
			s := t.silence[topic{r.Source, r.Reason}]
			s.until = now.Add(min(time.Second<<min(s.ends, 10), repeatInterval))
			s.ends++
		}
	}
	return over
}

// Recent returns the faults with the last failures, at most n, the latest first.
func (l *Log) Recent(n int) []Fault {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget(time.Now())
	var all []Fault
	for e := l.recent.Front(); e != nil && len(all) < n*maxFaults; e = e.Next() {
		all = e.Value.(*tenantFaults).appendTo(all)
	}
	all = latestFirst(all)
	return all[:min(n, len(all))]
}

// Of returns the faults of a tenant, the latest first.
func (l *Log) Of(tenant string) []Fault {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget(time.Now())
	e := l.tenants[tenant]
	if e == nil {
		return nil
	}
	return latestFirst(e.Value.(*tenantFaults).appendTo(nil))
}

// Open returns the number of faults that are not over, for each tenant with any.
func (l *Log) Open() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget(time.Now())
	open := make(map[string]int)
	for e := l.recent.Front(); e != nil; e = e.Next() {
		t := e.Value.(*tenantFaults)
		for _, r := range t.faults {
			if !r.Over {
				open[t.tenant]++
			}
		}
	}
	return open
}

func (t *tenantFaults) appendTo(all []Fault) []Fault {
	for _, r := range t.faults {
		all = append(all, r.Fault)
	}
	return all
}

func latestFirst(all []Fault) []Fault {
	slices.SortStableFunc(all, func(a, b Fault) int { return b.Last.Compare(a.Last) })
	return all
}

// touch returns the faults of a tenant that fails now. The caller holds mu.
func (l *Log) touch(tenant string, now time.Time) *tenantFaults {
	e := l.tenants[tenant]
	if e == nil {
		e = l.recent.PushFront(&tenantFaults{tenant: tenant, silence: make(map[topic]*silence)})
		l.tenants[tenant] = e
	}
	l.recent.MoveToFront(e)
	t := e.Value.(*tenantFaults)
	t.last = now
	l.forget(now)
	return t
}

// forget drops the tenants that failed long ago, and the oldest ones beyond maxTenants. The caller
// holds mu.
func (l *Log) forget(now time.Time) {
	for e := l.recent.Back(); e != nil; e = l.recent.Back() {
		t := e.Value.(*tenantFaults)
		if now.Sub(t.last) <= memory && l.recent.Len() <= maxTenants {
			break
		}
		l.recent.Remove(e)
		delete(l.tenants, t.tenant)
	}
	l.failing.Store(int64(l.recent.Len()))
}

func (t *tenantFaults) find(f *Fault) *record {
	i := slices.IndexFunc(t.faults, func(r *record) bool {
		return r.Kind == f.Kind && r.Source == f.Source && r.Key == f.Key && r.Reason == f.Reason
	})
	if i < 0 {
		return nil
	}
	return t.faults[i]
}

// replace adds a record, in place of the old one if there is one. Beyond maxFaults it drops the
// oldest one, if possible one whose end must not be logged.
func (t *tenantFaults) replace(old, r *record) *record {
	t.faults = slices.DeleteFunc(t.faults, func(o *record) bool { return o == old })
	if len(t.faults) >= maxFaults {
		mustLog := func(r *record) int {
			if r.logged && !r.Over {
				return 1
			}
			return 0
		}
		oldest := slices.MinFunc(t.faults, func(a, b *record) int {
			return cmp.Or(mustLog(a)-mustLog(b), a.Last.Compare(b.Last))
		})
		t.faults = slices.DeleteFunc(t.faults, func(o *record) bool { return o == oldest })
	}
	t.faults = append(t.faults, r)
	return r
}
