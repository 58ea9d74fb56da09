package resp

import (
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/entitlement"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// query is a decoded command that asks for one entry or one decision.
type query struct {
	way

	key      request.Key // a decision has only the tenant
	question decision.Question
}

// way is how a query reads.
type way struct {
	decides, takesBounds, hasMaxAge, current bool

	maxAge, acceptStale time.Duration
	minVersion          uint64
}

func (w *way) bounds(arrival time.Time) dispatch.Bounds {
	var age *durationpb.Duration
	if w.hasMaxAge {
		age = durationpb.New(w.maxAge)
	}
	b, _ := dispatch.ParseBounds(age, w.minVersion, nil) // parseOptions has checked them
	b.SetArrival(arrival)
	b.SetCurrent(w.current)
	return b
}

func (q *query) asked(arrival time.Time) entitlement.Question {
	asked := entitlement.Question{
		Question: q.question, UserField: "user", Bounds: q.bounds(arrival), SkipsToken: true,
		AcceptStale: q.acceptStale,
	}
	asked.Tenant = q.key.Tenant
	asked.Source.Via = decisionlog.ViaRedis
	return asked
}

// scope is equal for all queries that may read the same entry.
func (q *query) scope() request.Key {
	if decision.IsInput(q.key.Kind) {
		return request.Key{Tenant: q.key.Tenant}
	}
	return q.key
}

// parseEntry parses a command that has only a key.
func (q *query) parseEntry(args [][]byte) (err error) {
	q.key, err = parseKey(args[1])
	return err
}

// parseGet parses TENANTRY.GET KEY [MAXAGE MILLISECONDS] [MINVERSION VERSION] [CURRENT].
func (q *query) parseGet(args [][]byte) error {
	if err := q.parseEntry(args); err != nil {
		return err
	}
	return q.parseOptions(args[2:],
		"write CURRENT, MAXAGE and milliseconds, or MINVERSION and a number")
}

// parseCheck parses TENANTRY.CHECK TENANT OPERATION [USER] and its options. The number of arguments
// shows whether there is a user, so that a user may have any name.
func (q *query) parseCheck(args [][]byte) error {
	q.decides, q.key.Tenant = true, string(args[1])
	q.question = decision.Question{Type: decision.Price, Operation: string(args[2])}
	args = args[3:]
	words := len(args)
	if words > 1 && slices.ContainsFunc(args[1:], isCurrent) { // as the first word, it is a user
		words--
	}
	if words%2 == 1 {
		q.question.Type, q.question.User, args = decision.Afford, string(args[0]), args[1:]
	}
	return q.parseOptions(args, "write TENANTRY.CHECK tenant operation [user] [QUANTITY number] "+
		"[MAXAGE milliseconds] [ACCEPTSTALE milliseconds] [CURRENT]")
}

func isCurrent(arg []byte) bool { return is(arg, "CURRENT") }

// parseAuthorize parses TENANTRY.AUTHORIZE TENANT OPERATION USER and its options.
func (q *query) parseAuthorize(args [][]byte) error {
	q.decides, q.key.Tenant = true, string(args[1])
	q.question = decision.Question{
		Type: decision.Authorize, Operation: string(args[2]), User: string(args[3]),
	}
	return q.parseOptions(args[4:],
		"write SKIPCREDITS, CURRENT, QUANTITY and a number, or MAXAGE or ACCEPTSTALE and milliseconds")
}

func (q *query) parseOptions(args [][]byte, usage string) error {
	for q.takesBounds = true; len(args) > 0; {
		if is(args[0], "SKIPCREDITS") && q.decides && q.question.Type == decision.Authorize {
			q.question.Type, args = decision.Permit, args[1:]
			continue
		}
		if isCurrent(args[0]) && !q.current {
			q.current, args = true, args[1:]
			continue
		}
		if len(args) == 1 {
			return request.InvalidField("options", usage)
		}
		if err := q.parseOption(args[0], args[1], usage); err != nil {
			return err
		}
		args = args[2:]
	}
	return nil
}

// parseOption parses an option that has a value.
func (q *query) parseOption(name, value []byte, usage string) (err error) {
	n, ok := parseInt(value)
	switch ok = ok && n >= 0; {
	case is(name, "QUANTITY") && q.decides && q.question.Quantity == (decision.Quantity{}):
		q.question.Quantity, err = entitlement.ParseQuantity(new(string(value)))
	case is(name, "MAXAGE") && ok:
		q.hasMaxAge, q.maxAge = true, milliseconds(n)
	case is(name, "ACCEPTSTALE") && ok && q.decides:
		q.acceptStale = milliseconds(n)
	case is(name, "MINVERSION") && ok && !q.decides:
		q.minVersion = uint64(n)
	default:
		return request.InvalidField("options", usage)
	}
	return err
}

// milliseconds saturates at about 292 years.
func milliseconds(n int64) time.Duration {
	return time.Duration(min(n, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// is reports whether an argument is a word in any case.
func is(arg []byte, word string) bool {
	return len(arg) == len(word) && strings.EqualFold(string(arg), word)
}

func replyValue(w *replies, r *read)  { w.value(&r.entry.Answer) }
func replyLength(w *replies, r *read) { w.integer(int64(len(r.entry.Value) + r.dropped)) }

func replyType(w *replies, r *read) {
	if r.entry.Absent {
		w.simple("none")
	} else {
		w.simple("string")
	}
}

// replyTTL replies with the time until a near cache must ask again, and -2 for an absent item. A
// near cache must not keep a value that is not fresh.
//
// rueidis asks in the transaction that fills a copy, and takes -2 for no limit. So it gets 0 for
// each answer that it must not keep, even for an absence.
func replyTTL(unit time.Duration) func(*replies, *read) {
	return func(w *replies, r *read) {
		switch {
		case r.noCopy:
			w.integer(0)
		case r.entry.Absent:
			w.integer(-2)
		case r.entry.State != cache.Fresh:
			w.integer(0)
		default:
			w.integer(int64(r.entry.TTL / unit))
		}
	}
}

func replyEntry(w *replies, r *read) {
	if r.entry.Absent {
		w.null()
		return
	}
	w.mapping(5)
	w.text("value")
	w.bytes(r.entry.Value)
	w.freshness(r.entry.State, r.entry.Source, r.entry.Age)
	w.text("version")
	if r.entry.Versioned {
		w.unsigned(r.entry.Version)
	} else {
		w.null()
	}
}

func replyCheck(w *replies, r *read) {
	d := &r.decision
	w.mapping(7)
	w.pair("operation", r.question.Operation)
	w.pair("credit_cost", d.Cost)
	w.text("can_afford")
	w.boolean(r.question.CanAfford(&d.Verdict))
	w.pair("available_credits", d.Available)
	w.freshness(d.Freshness.State, d.Freshness.Source, d.Freshness.Age)
}

func replyAuthorize(w *replies, r *read) {
	d := &r.decision
	w.mapping(7 + rolePairs(&d.Verdict))
	w.verdict(&d.Verdict)
	w.freshness(d.Freshness.State, d.Freshness.Source, d.Freshness.Age)
	w.role(&d.Verdict)
}

// verdict appends four pairs of a map.
func (r *replies) verdict(v *decision.Verdict) {
	r.text("allowed")
	r.boolean(v.Allowed())
	r.text("reasons")
	r.texts(v.Reasons)
	r.pair("credit_cost", v.Cost)
	r.pair("available_credits", v.Available)
}

// role appends the pair for the role of a yes. It ends its map, because a client of RESP2 may read
// the other pairs by position.
func (r *replies) role(v *decision.Verdict) {
	if v.Role != "" {
		r.pair("role", v.Role)
	}
}

// rolePairs returns the number of pairs that [replies.role] appends.
func rolePairs(v *decision.Verdict) int { return min(len(v.Role), 1) }
