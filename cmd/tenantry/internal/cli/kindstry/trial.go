package kindstry

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/rpc"
)

// Step is a row of the report.
type Step struct {
	Kind string `json:"kind"`
	// Step is "headers", "list", "items", "item KEY", "spelling NAME", or "event TOPIC".
	Step string `json:"step"`
	Came string `json:"came"`
	Kept string `json:"kept"`
	// Note is something to look at, with its place. It may be intended.
	Note string `json:"note,omitempty"`
	// Problem is empty if nothing is wrong. Place is the line of the file that it concerns.
	Problem string `json:"problem,omitempty"`
	Place   string `json:"place,omitempty"`
}

// Wrong returns the problem with its place.
func (s *Step) Wrong() string {
	if s.Place == "" {
		return s.Problem
	}
	return s.Place + ": " + s.Problem
}

// Trial reads one tenant of an origin with the kinds of a configuration.
type Trial struct {
	tenant   string
	cfg      *config.Config
	set      *kinds.Set
	rules    rpc.Rules
	reader   *node.Origin
	faults   *faults.Log
	received map[string]*recorder // by kind
	named    map[string]string    // kind → the key of UseKey
	listed   map[string]string    // expression of an event's key → a key from a list
	// values has the items that the origin has sent, by kind and key. An unusable one is nil.
	values map[string]map[string][]byte
	warned map[kinds.Mistake][]string // kinds and permissions
	steps  []Step

	hasTriedTenantCase bool
}

// New returns a trial with the origin reader of a node. The caller closes it.
func New(cfg *config.Config, tenant string) (t *Trial, err error) {
	t = &Trial{
		tenant: cfg.Tenants.Case.Fold(tenant), cfg: cfg, faults: faults.New(),
		named: make(map[string]string), listed: make(map[string]string),
		values: make(map[string]map[string][]byte), warned: make(map[kinds.Mistake][]string),
	}
	if t.set, err = cfg.Kinds.Set(); err != nil {
		return nil, err
	}
	t.set.OnWarning(t.warn)
	t.rules = rpc.Rules{ActiveStatuses: cfg.Kinds.ActiveStatuses, Options: cfg.DecisionOptions(t.set)}
	if t.reader, err = node.NewOrigin(cfg, t, t.faults, slog.New(slog.DiscardHandler)); err != nil {
		return nil, err
	}
	return t, nil
}

// Close closes the connections to the origin.
func (t *Trial) Close() { t.reader.Close() }

// UseKey names the item of a kind that ReadAll reads. It reports whether the kind exists.
func (t *Trial) UseKey(kind, key string) bool {
	t.named[kind] = t.set.FoldKey(kind, key)
	return t.set.Kind(kind) != nil
}

// Steps returns the steps so far, in the order of the kinds.
func (t *Trial) Steps() []Step {
	order := func(s Step) int { return slices.Index(t.set.Kinds(), t.set.Kind(s.Kind)) }
	slices.SortStableFunc(t.steps, func(a, b Step) int { return order(a) - order(b) })
	return t.steps
}

// Kinds returns the kinds of the file.
func (t *Trial) Kinds() []*kinds.Kind { return t.set.Kinds() }

// Origin returns the kinds for the reader. Their mappings record what came.
func (t *Trial) Origin() []origin.Kind {
	all := t.set.Origin()
	t.received = make(map[string]*recorder)
	for i := range all {
		r, forRead := new(recorder), all[i].For
		t.received[all[i].Name] = r
		all[i].For = func(tenant, key string) (_ origin.Mapping, envelope origin.Envelope) {
			r.Mapping, envelope = forRead(tenant, key)
			return r, envelope
		}
	}
	return all
}

// recorder keeps the document that the origin sent for an item.
type recorder struct {
	origin.Mapping
	only  string // the key of the item, if its document comes in a list
	last  []byte
	count int
}

// Map implements [origin.Mapping].
func (r *recorder) Map(doc []byte) (key string, value []byte, version uint64, versioned bool,
	err error) {
	key, value, version, versioned, err = r.Mapping.Map(doc)
	if r.only == "" || r.only == key {
		r.last = bytes.Clone(doc)
		r.count++
	}
	return key, value, version, versioned, err
}

// ReadAll reads each list, and one item of each kind. It returns an error only if the origin is
// unreachable.
func (t *Trial) ReadAll(ctx context.Context) error {
	t.checkHeaders("", t.cfg.Origin.Headers)
	for _, k := range t.set.Kinds() {
		t.checkHeaders(k.Name(), k.Headers())
		if err := t.tryKind(ctx, k); err != nil {
			return err
		}
		t.checkInputs(k)
	}
	return nil
}

// checkHeaders reports misspelled placeholders. An origin with a default tenant would hide them.
func (t *Trial) checkHeaders(kind string, headers kinds.Headers) {
	for _, text := range headers.Warnings() {
		t.steps = append(t.steps, Step{Kind: kind, Step: "headers", Problem: text})
	}
}

// tryKind reads the list of a kind and one item. It returns an error only if the origin is
// unreachable.
func (t *Trial) tryKind(ctx context.Context, k *kinds.Kind) error {
	if items := k.Cache().Items; items != nil {
		t.values[k.Name()] = items.Values
		count := documents(len(items.Values))
		t.steps = append(t.steps, Step{Kind: k.Name(), Step: "items", Came: count, Kept: count})
		for _, key := range t.keys(k.Name()) {
			k.EachWarning(t.tenant, key, items.Values[key], t.warn)
		}
		return nil
	}
	var l list
	if k.Cache().Listed {
		if err := t.tryList(ctx, k, &l); err != nil {
			return err
		}
	}
	key := t.keyOf(k, l.first)
	if key == "" {
		t.steps = append(t.steps, Step{
			Kind: k.Name(), Step: "item", Kept: "not tried; add --key " + k.Name() + "=KEY",
		})
		return nil
	}
	if err := t.tryItem(ctx, k, key, &l); err != nil {
		return err
	}
	if value := t.values[k.Name()][key]; value != nil {
		t.trySpellings(ctx, k, key, value)
	}
	return nil
}

// list holds a trial's findings about the list of a kind.
type list struct {
	first *cache.Document // the first usable document
	ended bool
	gap   cache.Gap
}

func (t *Trial) tryList(ctx context.Context, k *kinds.Kind, l *list) error {
	var came, kept int
	var unusable error
	result, err := t.reader.List(ctx, t.tenant, k.Cache(), "",
		func(page []cache.Document, _ time.Duration) error {
			came += len(page)
			for _, doc := range page {
				if doc.Key != "" {
					t.keep(k.Name(), doc.Key, doc.Value)
				}
				if unusable = cmp.Or(unusable, doc.Err); doc.Err == nil {
					kept++
					l.first = cmp.Or(l.first, &doc)
				}
			}
			return nil
		})
	step := Step{Kind: k.Name(), Step: "list", Came: documents(came)}
	if err == nil {
		l.ended, l.gap, step.Kept = true, result.Gap, documents(kept)
		err = unusable
	}
	switch {
	case err == nil && came == 0 && k.Query() != "":
		step.Note = k.Place("postgres.query") + ": the query has no row with this tenant"
	case err != nil, l.gap == cache.NoGap:
	case k.Cache().ListOnly:
		err = fmt.Errorf("a missing key is unavailable, because the list may lack items: %s", l.gap)
	case l.gap == cache.GapLargerTotal:
		err = fmt.Errorf("the list lacks items: %s", l.gap)
	case l.gap != cache.GapMovedRows: // that is the nature of pages
		step.Note = fmt.Sprintf("%s: each missing key costs a request, because the list may lack "+
			"items: %s", k.Place("origin.list"), l.gap)
	}
	return t.add(k, step, "origin.list", err)
}

func documents(count int) string {
	if count == 1 {
		return "one document"
	}
	return strconv.Itoa(count) + " documents"
}

func (t *Trial) keep(kind, key string, value []byte) {
	if t.values[kind] == nil {
		t.values[kind] = make(map[string][]byte)
	}
	t.values[kind][key] = value
}

// keyOf returns the key of the item to read, or "".
func (t *Trial) keyOf(k *kinds.Kind, listed *cache.Document) string {
	if key := t.named[k.Name()]; key != "" {
		return key
	}
	if k.PerTenant() {
		return t.tenant
	}
	if listed != nil && k.EventKey() != "" {
		t.listed[k.EventKey()] = listed.Key
	}
	if listed != nil {
		return listed.Key
	}
	if k.Cache().ListOnly { // the list is empty or has failed, and would only do so again
		return ""
	}
	// The payer is the key of a balance. The fallback below would return a user ID.
	if k.Name() == kindBalance {
		switch t.rules.Options.Payer {
		case rpc.PayerTenant:
			return t.tenant
		case rpc.PayerAccount:
			return ""
		}
	}
	return t.listed[k.EventKey()]
}

func (t *Trial) tryItem(ctx context.Context, k *kinds.Kind, key string, l *list) error {
	step := Step{Kind: k.Name(), Step: "item " + key}
	path, received := "origin.one", t.received[k.Name()]
	if k.Cache().ListOnly {
		path, received.only = "origin.list", key
	}
	_, isListed := t.values[k.Name()][key]
	received.count = 0
	doc, err := t.reader.Get(ctx, t.tenant, k.Cache(), key, "")
	switch {
	case isMissingPlan(k, err) && t.rules.Options.Plan:
		return t.add(k, step, path, errNoPlan)
	case isMissingPlan(k, err):
		step.Kept = "nothing: the origin has no plan, and decisions.plan is off"
		return t.add(k, step, path, nil)
	case isListed && (errors.Is(err, cache.ErrAbsent) || mayLackRoute(err)):
		return t.add(k, step, path, errNoItemRoute(k, err))
	case err != nil:
		return t.add(k, step, path, err)
	}
	t.keep(k.Name(), key, doc.Value)
	step.Came, step.Kept = string(received.last), keptText(&doc)
	if k.Query() != "" && received.count > 1 {
		step.Note = k.Place("postgres.query") + ": the item has several rows; this shows only the last"
	}
	if expression := k.DocumentVersion(); expression != "" && !doc.Versioned && k.Query() == "" {
		step.Note = k.Place("document.version") + ": the document has no version in " + expression +
			k.Inherited("document.version")
	}
	if k.Cache().Class == cache.OnDemand {
		step.Kept = "nothing: on-demand"
	}
	if l.ended && !isListed {
		return t.add(k, step, "origin.list", errors.New("the origin has this item, but its list does "+
			"not; check the list's filters, limit, and pages"))
	}
	return t.add(k, step, path, checkItem(k, &doc, l.first))
}

// checkItem checks the key of an item, and compares it with a document of the list, which may be
// nil.
func checkItem(k *kinds.Kind, doc, listed *cache.Document) error {
	if doc.Key == "" && k.DocumentKey() != "" {
		return fmt.Errorf("the document's key is missing: %s; a node cannot check which item this is%s",
			k.DocumentKey(), k.Inherited("document.key"))
	}
	isSame := listed != nil && listed.Key == doc.Key && listed.Version == doc.Version
	if isSame && !bytes.Equal(doc.Value, listed.Value) {
		return fmt.Errorf("the list has a different value: %.200s", listed.Value)
	}
	return nil
}

// mayLackRoute reports whether a fault is a status that may also mean an absence.
func mayLackRoute(err error) bool {
	fault, ok := errors.AsType[*cache.FaultError](err)
	return ok && fault.Reason == "status" && strings.Contains(fault.Err.Error(), "origin.absent")
}

// errNoItemRoute explains the failed read of an item that exists. It drops the advice about
// origin.absent, which would turn each item into a FRESH absence.
func errNoItemRoute(k *kinds.Kind, err error) error {
	answer := "the origin denies"
	if fault, ok := errors.AsType[*cache.FaultError](err); ok {
		status, _, _ := strings.Cut(fault.Err.Error(), ";")
		answer = status + " for"
	}
	return fmt.Errorf("%s an item of its list; check the path in origin.one; if the origin has "+
		"only the list, remove that key, or set kinds.overrides.%s to {origin: {one: null}}",
		answer, k.Name())
}

func keptText(doc *cache.Document) string {
	if !doc.Versioned {
		return string(doc.Value) + ", no version"
	}
	return fmt.Sprintf("%s, version %d", doc.Value, doc.Version)
}

// add adds a step with its problem, which concerns a key of the kind. It returns an error if the
// origin is unreachable.
func (t *Trial) add(k *kinds.Kind, step Step, key string, err error) error {
	fault, _ := errors.AsType[*cache.FaultError](err)
	switch {
	case err == nil:
		t.steps = append(t.steps, step)
		return nil
	case fault != nil && (fault.Reason == "connect" || fault.Reason == "open") &&
		!errors.Is(err, io.EOF): // a server that closes the connection may serve other paths
		if k.Query() == "" && t.cfg.Origin.HasDefaultURL {
			err = fmt.Errorf("%w; kind %s has no postgres.query, so it needs origin.url", err, k.Name())
		}
		return fmt.Errorf("the origin is unreachable: %w", err)
	case errors.Is(err, cache.ErrAbsent) && k.Query() != "":
		step.Came, step.Problem = "no row", "the query has no such item; spell tenant and key as "+
			"PostgreSQL prints them"
	case errors.Is(err, cache.ErrAbsent):
		step.Came, step.Problem = "404", "the origin has no such item, or does not know the tenant; "+
			"check the key, and the path in "+key
		if step.Step == "list" {
			step.Problem = "the origin has no such list, or does not know the tenant; check the path; " +
				"if it has none, use origin.one without origin.list, or set kinds.overrides." + k.Name() +
				" to {enabled: false}"
		}
	default:
		if step.Problem = err.Error(); fault != nil {
			step.Problem, step.Came = fault.Err.Error(), t.responseOf(k, fault)
		}
	}
	step.Place = placeOf(k, key, step.Problem, err)
	t.steps = append(t.steps, step)
	return nil
}

// placeOf returns the line of the file that a problem concerns. The default is the key's line.
func placeOf(k *kinds.Kind, key, problem string, err error) string {
	if k.Query() != "" {
		return k.Place("postgres.query")
	}
	for _, part := range []struct{ text, key string }{
		{"origin.items", "origin.items"}, {"origin.next", "origin.next"},
		{"origin.document", "origin.document"}, {"the document's key", "document.key"},
		{"the document's version", "document.version"},
		{"the document's value", "document.value"}, {"document.valid", "document.valid"},
	} {
		if strings.Contains(problem, part.text) {
			key = part.key
		}
	}
	if key == "document.value" {
		return k.ValuePlace(err)
	}
	return k.Place(key)
}

// responseOf returns the response that caused a fault, or "" without a response.
func (t *Trial) responseOf(k *kinds.Kind, fault *cache.FaultError) string {
	for _, f := range t.faults.Of(t.tenant) {
		if f.Kind == k.Name() && strings.HasSuffix(f.Text, fmt.Sprintf(": %.300s", fault.Err)) {
			return f.Response
		}
	}
	return ""
}
