package node_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// person is a kind on a topic that the preset does not have.
const person = `
  - name: person
    class: reference
    topics: [{name: people}]
    event: {key: event.data.id, value: {name: event.data.name}}
    document: {key: doc.userId, version: doc.version, value: {name: doc.name}}
    origin: {one: "/api/tenants/{tenant}/users/{key}"}
    ttl: 5m
`

// kindsFile is a kinds file that a test changes.
type kindsFile struct {
	*testing.T

	path, preset string
}

func newKindsFile(t *testing.T) *kindsFile {
	t.Helper()
	preset, err := os.ReadFile("../kinds/crm.yaml")
	if err != nil {
		t.Fatal(err)
	}
	f := &kindsFile{T: t, path: filepath.Join(t.TempDir(), "kinds.yaml"), preset: string(preset)}
	f.write(f.preset)
	return f
}

func (f *kindsFile) write(text string) {
	f.Helper()
	if err := os.WriteFile(f.path, []byte(text), 0o600); err != nil {
		f.Fatal(err)
	}
}

// change replaces a part of the preset, which must occur once.
func (f *kindsFile) change(text, old, replacement string) string {
	f.Helper()
	if strings.Count(text, old) != 1 {
		f.Fatalf("%q is not once in the preset", old)
	}
	return strings.Replace(text, old, replacement, 1)
}

// TestKindsReload changes the kinds of a running node, while clients read an unchanged kind and a
// changed one.
func TestKindsReload(t *testing.T) {
	t.Parallel()
	file := newKindsFile(t)
	var cfg *config.Config
	s := newStack(t, redistest.Start(t), patient, withoutRereads, func(c *config.Config) {
		c.Kinds.File = config.File(file.path)
		cfg = c
	})
	s.activate("123")
	entry := func(kind, key string) answer {
		return s.get("/v1/tenants/123/entries/"+kind+"/"+key, "")
	}
	value := func(kind, key string) string { return strings.TrimSpace(entry(kind, key).body) }
	entry("user", "user-1")
	stop := s.readDuring("user/user-1", "credit-config/crm.leads.create", "role/admin")

	text := file.change(file.preset, "value: {cost: decimal(doc.creditCost)}",
		"value: {cost: decimal(doc.creditCost), code: doc.operationCode}")
	text = file.change(text, "      value: {cost: decimal(event.data.newValue)}\n", "")
	text = file.change(text, "      sets: >-\n        !has(event.data.changedFields) || "+
		"event.data.changedFields == null\n        || type(event.data.changedFields) == list && "+
		"'credit_cost' in event.data.changedFields\n", "")
	text = file.change(text, "name: hierarchy\n", "name: tree\n")
	file.write(text + person)
	connects := s.metric("tenantry_bus_connects_total")
	if err := s.node.ReloadWhole(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	const changed = `{"cost":2.5,"code":"crm.leads.create"}`
	if got := value("credit-config", "crm.leads.create"); got != changed {
		t.Errorf("the changed kind has the value %s", got)
	}
	if a := entry("hierarchy", "none"); a.status != http.StatusBadRequest ||
		!strings.Contains(a.body, "unknown kind") {
		t.Errorf("the removed kind: %+v", a)
	}
	entry("person", "user-1")
	s.until("a new kind gets events", func() bool {
		s.publishEvent("crm:123:people", `{"version":99,"data":{"id":"user-1","name":"Zoe"}}`)
		return value("person", "user-1") == `{"name":"Zoe"}`
	})
	stop()
	if n := s.origin.count("/api/tenants/123/roles/admin"); n > 1 {
		t.Errorf("%d reads of an unchanged item, want at most its revalidation", n)
	}
	if got := s.metric("tenantry_bus_connects_total"); got != connects {
		t.Errorf("%s connects after the reload, want %s", got, connects)
	}

	const doubts = `tenantry_doubts_total{cause="kinds"}`
	before := s.metric(doubts)
	file.write("# a comment\n" + text + person)
	if err := s.node.Reload(cfg); err != nil {
		t.Fatal(err)
	}
	file.write(file.change(text, "name: tree\n", "name: role\n"))
	if err := s.node.Reload(cfg); err == nil {
		t.Error("an invalid kinds file was accepted")
	}
	if got := s.metric(doubts); got != before || !s.ready() {
		t.Errorf("%s doubts after a comment and a mistake, want %s", got, before)
	}
	if got := value("credit-config", "crm.leads.create"); got != changed {
		t.Errorf("a mistake changed the value to %s", got)
	}
}

// readDuring reads entries of tenant 123 until stop is called. No read may fail.
func (s *stack) readDuring(entries ...string) (stop func()) {
	done := make(chan struct{})
	var readers sync.WaitGroup
	for _, entry := range entries {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				if a := s.get("/v1/tenants/123/entries/"+entry, ""); a.status != http.StatusOK {
					s.Errorf("%s: %+v", entry, a)
					return
				}
			}
		})
	}
	return func() { close(done); readers.Wait() }
}
