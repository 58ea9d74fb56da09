package kindstry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
)

// Step is a row of the report.
type Step struct {
	Kind string `json:"kind"`
	// Step is "list", "item KEY", or "event TOPIC".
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
	set      *kinds.Set
	reader   *origin.Reader
	faults   *faults.Log
	received map[string]*recorder // by kind
	known    map[string]string    // kind or expression of a key → key
	steps    []Step
}

// New returns a trial with the origin reader of a node. The caller closes it.
func New(cfg *config.Config, tenant string) (t *Trial, err error) {
	tenant = cfg.Tenants.Case.Fold(tenant)
	t = &Trial{tenant: tenant, faults: faults.New(), known: make(map[string]string)}
	if t.set, err = cfg.Kinds.Set(); err != nil {
		return nil, err
	}
	if t.reader, err = node.NewOrigin(cfg, t, t.faults, slog.New(slog.DiscardHandler)); err != nil {
		return nil, err
	}
	return t, nil
}

// Close closes the connections to the origin.
func (t *Trial) Close() { t.reader.Close() }

// UseKey names the item of a kind that ReadAll reads. It reports whether the kind exists.
func (t *Trial) UseKey(kind, key string) bool {
	t.known[kind] = t.set.FoldKey(kind, key)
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
		r := &recorder{Mapping: all[i].Document}
		all[i].Document, t.received[all[i].Name] = r, r
	}
	return all
}

// recorder keeps the last document that the origin sent.
type recorder struct {
	origin.Mapping
	last []byte
}

// Map implements [origin.Mapping].
func (r *recorder) Map(doc []byte) (key string, value []byte, version uint64, versioned bool,
	err error) {
	r.last = bytes.Clone(doc)
	return r.Mapping.Map(doc)
}

// ReadAll reads each list, and one item of each kind. It returns an error only if the origin is
// unreachable.
func (t *Trial) ReadAll(ctx context.Context) error {
	for _, k := range t.set.Kinds() {
		if err := t.tryKind(ctx, k); err != nil {
			return err
		}
	}
	return nil
}

// tryKind reads the list of a kind and one item. It returns an error only if the origin is
// unreachable.
func (t *Trial) tryKind(ctx context.Context, k *kinds.Kind) error {
	var listed *cache.Document
	if k.Cache().Listed {
		count := 0
		_, err := t.reader.List(ctx, t.tenant, k.Cache(), "", func(page []cache.Document) error {
			if count += len(page); listed == nil && len(page) > 0 {
				listed = &page[0]
			}
			return nil
		})
		step := Step{Kind: k.Name(), Step: "list", Came: strconv.Itoa(count) + " documents"}
		if count == 1 {
			step.Came = "one document"
		}
		if err == nil {
			step.Kept = step.Came
		}
		if err := t.add(k, step, "origin.list", err); err != nil {
			return err
		}
	}
	key := t.keyOf(k, listed)
	if key == "" {
		t.steps = append(t.steps, Step{
			Kind: k.Name(), Step: "item", Kept: "not tried; add --key " + k.Name() + "=KEY",
		})
		return nil
	}
	return t.tryItem(ctx, k, key, listed)
}

// keyOf returns the key of the item to read, or "".
func (t *Trial) keyOf(k *kinds.Kind, listed *cache.Document) string {
	if key := t.known[k.Name()]; key != "" {
		return key
	}
	if listed != nil && k.EventKey() != "" {
		t.known[k.EventKey()] = listed.Key
	}
	if listed != nil {
		return listed.Key
	}
	return t.known[k.EventKey()]
}

func (t *Trial) tryItem(ctx context.Context, k *kinds.Kind, key string,
	listed *cache.Document) error {
	step := Step{Kind: k.Name(), Step: "item " + key}
	doc, err := t.reader.Get(ctx, t.tenant, k.Cache(), key, "")
	if err == nil {
		step.Came, step.Kept = string(t.received[k.Name()].last), keptText(&doc)
		if expression := k.DocumentVersion(); expression != "" && !doc.Versioned {
			step.Note = k.Place("document.version") + ": the document has no version in " + expression
		}
		if k.Cache().Class == cache.OnDemand {
			step.Kept = "nothing: on-demand"
		}
	}
	if err == nil && doc.Key == "" && k.DocumentKey() != "" {
		err = fmt.Errorf("the document's key is missing: %s; a node cannot check which item this is",
			k.DocumentKey())
	}
	if isSame := listed != nil && listed.Key == key; err == nil && isSame &&
		!bytes.Equal(doc.Value, listed.Value) && doc.Version == listed.Version {
		err = fmt.Errorf("the list has a different value: %.200s", listed.Value)
	}
	return t.add(k, step, "origin.one", err)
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
		return fmt.Errorf("the origin is unreachable: %w", err)
	case errors.Is(err, cache.ErrAbsent):
		step.Came, step.Problem = "404", "the origin has no such item, or does not know the tenant"
		if step.Step == "list" {
			step.Problem = "the origin has no such list, or does not know the tenant; " +
				"if it has none, remove origin.list from the kind, or set kinds.overrides." + k.Name() +
				" to {enabled: false}"
		}
	default:
		if step.Problem = err.Error(); fault != nil {
			step.Problem, step.Came = fault.Err.Error(), t.responseOf(k, fault)
		}
	}
	for _, part := range []struct{ text, key string }{
		{"origin.items", "origin.items"}, {"origin.next", "origin.next"},
		{"origin.document", "origin.document"}, {"the document's key", "document.key"},
		{"the document's version", "document.version"},
		{"the document's value", "document.value"}, {"document.valid", "document.valid"},
	} {
		if strings.Contains(step.Problem, part.text) {
			key = part.key
		}
	}
	if step.Place = k.Place(key); key == "document.value" {
		step.Place = k.ValuePlace(err)
	}
	t.steps = append(t.steps, step)
	return nil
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
