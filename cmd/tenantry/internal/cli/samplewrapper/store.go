package samplewrapper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// record is the data of an item: the JSON text of each field, so that numbers keep their decimals.
// Records in a store are immutable.
type record struct {
	fields  map[string]json.RawMessage
	version uint64
	// deleted marks a deleted item. Its record stays, so that versions continue if the item returns.
	deleted bool
}

// table names the records of one type.
type table string

type tableKey struct {
	tenant string
	table  table
}

// store holds the changed records. All others are computed.
type store struct {
	items int      // minimum number of items of each table
	users int      // minimum number of users and balances
	seeds sync.Map // table → its sorted keys before any change

	mu      sync.RWMutex
	changed map[tableKey]map[string]record
	size    int // number of changed records
}

// maxChanged bounds the memory of the store.
const maxChanged = 200_000

var (
	errAbsent = errors.New("unknown item")
	errFull   = errors.New("too many changed items for this sample")
)

func newStore(items, users int) *store {
	return &store{items: items, users: users, changed: make(map[tableKey]map[string]record)}
}

// minimum returns the minimum number of items of a table.
func (s *store) minimum(t table) int {
	if t == users || t == balances || t == accounts {
		return s.users
	}
	return s.items
}

// get returns the current record of an item.
func (s *store) get(at tableKey, key string) (record, bool) {
	s.mu.RLock()
	r, ok := s.changed[at][key]
	s.mu.RUnlock()
	if !ok {
		r, ok = seeded(at, key, s.minimum(at.table))
	}
	return r, ok && !r.deleted
}

// keys returns the keys of all existing items, sorted.
func (s *store) keys(at tableKey) []string {
	known, _ := s.seeds.Load(at.table)
	seeds, ok := known.([]string)
	if !ok { // sorted once, because a long list has hundreds of pages
		seeds = slices.Sorted(slices.Values(seedKeys(at.table, s.minimum(at.table))))
		s.seeds.Store(at.table, seeds)
	}
	keys := slices.Clone(seeds)
	s.mu.RLock()
	defer s.mu.RUnlock()
	for key, r := range s.changed[at] {
		switch i, found := slices.BinarySearch(keys, key); {
		case found && r.deleted:
			keys = slices.Delete(keys, i, i+1)
		case !found && !r.deleted:
			keys = slices.Insert(keys, i, key)
		}
	}
	return keys
}

// editFunc edits the fields of an item in place. They are empty for a new item.
type editFunc func(fields map[string]json.RawMessage) error

// change commits an edit as the next version of an item. A nil edit deletes the item. It also
// returns the old record, whose version is 0 if the item never existed.
func (s *store) change(at tableKey, key string, edit editFunc) (old, now record, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, kept := s.changed[at][key]
	if !kept {
		old, _ = seeded(at, key, s.minimum(at.table))
	}
	now, err = old.next(edit)
	if err == nil && !kept && s.size == maxChanged {
		err = errFull
	}
	if err != nil {
		return old, now, err
	}
	if s.changed[at] == nil {
		s.changed[at] = make(map[string]record)
	}
	if s.changed[at][key] = now; !kept {
		s.size++
	}
	return old, now, nil
}

// next returns the record after an edit.
func (r record) next(edit editFunc) (record, error) {
	absent := r.deleted || r.version == 0
	if edit == nil && absent {
		return record{}, errAbsent
	}
	if edit == nil {
		return record{version: r.version + 1, deleted: true}, nil
	}
	fields := make(map[string]json.RawMessage)
	maps.Copy(fields, r.fields)
	err := edit(fields)
	return record{version: r.version + 1, fields: fields}, err
}

// Tables of the sample.
const (
	operations table = "operation"
	roles      table = "role"
	users      table = "user"
	configs    table = "config"
	entities   table = "entity"
	balances   table = "balance"
	accounts   table = "account"
	plans      table = "plan"

	flags    table = "flag"
	segments table = "segment"
	banners  table = "banner"
	prices   table = "price"
)

// seedUsers is the minimum number of users of a tenant.
const seedUsers = 20

// named returns the keys that are not generated.
func (t table) named() []string {
	switch t {
	case operations:
		return []string{
			"crm.leads.create", "crm.leads.update", "crm.leads.delete", "crm.leads.export",
			"crm.contacts.create", "crm.contacts.merge", "crm.deals.create", "crm.deals.close",
			"crm.emails.send", "crm.reports.run",
		}
	case roles:
		return []string{"admin", "sales-manager", "sales-rep", "viewer"}
	case configs:
		return []string{"currency", "feature.lead-scoring", "limits.leads", "locale", "support"}
	case entities:
		return []string{"org-1", "division-1", "division-2", "team-1", "team-2", "team-3", "team-4"}
	case plans:
		return []string{""}
	case flags:
		return []string{"new-checkout", "dark-mode", "free-returns"}
	case segments:
		return []string{"eu/loyal", "eu/new", "us/loyal"}
	case banners:
		return []string{"summer-sale", "welcome"}
	}
	return nil
}

// generated returns the prefix of generated keys, or "" for a table without them.
func (t table) generated() string {
	return map[table]string{
		operations: "crm.generated.", roles: "role-", users: "user-", configs: "config-",
		balances: "user-", accounts: "org-", flags: "flag-", prices: "sku-",
	}[t]
}

// total returns the number of items before any change.
func (t table) total(items int) int {
	switch t {
	case users, balances, accounts, prices:
		return max(items, seedUsers)
	case entities, plans, segments, banners:
		return len(t.named())
	}
	return max(items, len(t.named()))
}

// seedKeys returns the keys of all items before any change.
func seedKeys(t table, items int) []string {
	keys := slices.Grow(t.named(), t.total(items))
	for n := len(keys) + 1; n <= t.total(items); n++ {
		keys = append(keys, t.generated()+strconv.Itoa(n))
	}
	return keys
}

// isSeeded reports whether seedKeys contains the key, without building the list.
func isSeeded(t table, key string, items int) bool {
	named := t.named()
	if slices.Contains(named, key) {
		return true
	}
	digits, found := strings.CutPrefix(key, t.generated())
	n, err := strconv.Atoi(digits)
	return found && err == nil && strconv.Itoa(n) == digits && n > len(named) && n <= t.total(items)
}

// seeded returns an item before its first change.
func seeded(at tableKey, key string, items int) (record, bool) {
	if !isSeeded(at.table, key, items) {
		return record{}, false
	}
	version := uint64(1)
	if at.table == flags {
		version = 7 // as in docs/kinds.md
	}
	return record{version: version, fields: at.seed(key)}, true
}

// seed computes the fields from the names. Tenants get different data, so that an answer for the
// wrong tenant is noticed.
func (at tableKey) seed(key string) map[string]json.RawMessage {
	switch at.table {
	case operations:
		return map[string]json.RawMessage{"creditCost": at.cost(key)}
	case roles:
		return role(key)
	case accounts:
		return at.account(key)
	case plans: // it lacks crm.reports.run
		return map[string]json.RawMessage{"permissions": encode([]string{
			"crm.leads.*", "crm.contacts.*", "crm.deals.*", "crm.emails.*",
		})}
	case users:
		return at.user(key)
	case configs:
		return map[string]json.RawMessage{"value": at.config(key)}
	case entities:
		return map[string]json.RawMessage{"entity": at.entity(key)}
	case flags:
		return map[string]json.RawMessage{"enabled": encode(true), "rollout": json.RawMessage("12.50")}
	case segments:
		rules := map[string]any{"min_orders": at.number(key, 9)}
		return map[string]json.RawMessage{"rules": encode(rules)}
	case banners:
		return map[string]json.RawMessage{"banner": encode(map[string]string{"title": title(key)})}
	case prices:
		return map[string]json.RawMessage{"amount": at.cost(key), "currency": encode("EUR")}
	}
	return map[string]json.RawMessage{"availableCredits": at.credits(key)}
}

// number returns a hash of the item's name below limit.
func (at tableKey) number(key string, limit uint32) uint32 {
	h := fnv.New32a()
	fmt.Fprintf(h, "%s %s %s", at.tenant, at.table, key)
	return h.Sum32() % limit
}

func (at tableKey) cost(operation string) json.RawMessage {
	if operation == "crm.leads.create" && (at.tenant == "123" || at.tenant == SpecTenant) {
		return json.RawMessage("2.5")
	}
	n := at.number(operation, 100)
	return json.RawMessage(fmt.Sprintf("%d.%d0", n/10, n%10))
}

func role(key string) map[string]json.RawMessage {
	fields := map[string]json.RawMessage{
		"roleName": encode(title(key)), "permissions": encode(permissions(key)),
	}
	if key == "sales-manager" {
		fields["except"] = encode([]string{"crm.leads.delete"})
	}
	return fields
}

func permissions(role string) []string {
	switch role {
	case "admin":
		return []string{"crm.*"}
	case "sales-manager":
		return []string{"crm.leads.*", "crm.contacts.*", "crm.deals.*", "crm.reports.run"}
	case "sales-rep":
		return []string{"crm.leads.create", "crm.leads.update", "crm.contacts.create", "crm.emails.send"}
	}
	return []string{"crm.reports.run"}
}

// user returns an active sales manager for user-1, an active sales representative for user-2, and
// an active viewer for user-3. Every tenth user is suspended. Two users share each account.
func (at tableKey) user(key string) map[string]json.RawMessage {
	n, _ := strconv.Atoi(strings.TrimPrefix(key, "user-"))
	status := "active"
	if n%10 == 0 {
		status = "suspended"
	}
	role := []string{"admin", "sales-manager", "sales-rep", "viewer"}[n%4]
	profile := map[string]string{
		"name": title(key), "email": key + "@" + at.tenant + ".example",
		"team": fmt.Sprintf("team-%d", n%4+1),
	}
	return map[string]json.RawMessage{
		"status": encode(status), "roles": encode([]string{role}), "profile": encode(profile),
		"account": encode(fmt.Sprint("org-", (n+1)/2)),
	}
}

func (at tableKey) config(name string) json.RawMessage {
	switch name {
	case "currency":
		return encode([]string{"EUR", "USD", "GBP"}[at.number(name, 3)])
	case "feature.lead-scoring":
		return encode(at.number(name, 2) == 0)
	case "locale":
		return encode("en-GB")
	case "support":
		return encode(map[string]any{"email": "help@" + at.tenant + ".example", "hours": "9-17"})
	}
	return encode(at.number(name, 10_000))
}

func (at tableKey) entity(id string) json.RawMessage {
	parents := map[string]string{
		"division-1": "org-1", "division-2": "org-1", "team-1": "division-1",
		"team-2": "division-1", "team-3": "division-2", "team-4": "division-2",
	}
	children := []string{}
	for _, child := range entities.named() {
		if parents[child] == id {
			children = append(children, child)
		}
	}
	e := map[string]any{"entityName": title(id) + " of " + at.tenant, "children": children}
	if parent := parents[id]; parent != "" {
		e["parentId"] = parent
	}
	return encode(e)
}

// credits returns many credits for user-1, and none for user-3.
func (at tableKey) credits(user string) json.RawMessage {
	switch user {
	case "user-1":
		return json.RawMessage("100")
	case "user-3":
		return json.RawMessage("0")
	}
	n := at.number(user, 1000)
	return json.RawMessage(fmt.Sprintf("%d.%d0", n/10, n%10))
}

// account returns many credits for org-1, none for org-2, and unlimited ones for org-3.
func (at tableKey) account(key string) map[string]json.RawMessage {
	switch key {
	case "org-1":
		return map[string]json.RawMessage{"availableCredits": encode(100)}
	case "org-2":
		return map[string]json.RawMessage{"availableCredits": encode(0)}
	case "org-3":
		return map[string]json.RawMessage{"availableCredits": encode(0), "unlimited": encode(true)}
	}
	return map[string]json.RawMessage{"availableCredits": at.credits(key)}
}

// title returns "Sales Manager" for "sales-manager".
func title(key string) string {
	words := strings.FieldsFunc(key, func(r rune) bool { return r == '-' || r == '.' })
	for i, w := range words {
		words[i] = strings.ToUpper(w[:1]) + w[1:]
	}
	return strings.Join(words, " ")
}

const (
	// maxOutbox is the maximum number of events without an acknowledgment. Further changes are
	// rejected.
	maxOutbox      = 1024
	publishTimeout = 2 * time.Second
	// The pause between attempts doubles from minPause to maxPause.
	minPause = 100 * time.Millisecond
	maxPause = 500 * time.Millisecond
	// giveUpAfter is the age at which an event is dropped. By then, the TTL of all readers has
	// expired.
	giveUpAfter = time.Hour
)

// event is a change event that the bus has not acknowledged yet.
type event struct {
	tenant, topic string
	payload       []byte
	since         time.Time
}

// outbox publishes events and retries failed ones.
type outbox struct {
	publisher Publisher
	logger    *slog.Logger
	// slots has a token for each event between the commit of its change and its acknowledgment. The
	// capacity of unsent is the same, so sending to it never blocks.
	slots  chan struct{}
	unsent chan event
}

func newOutbox(p Publisher, logger *slog.Logger) *outbox {
	return &outbox{
		publisher: p, logger: logger, slots: make(chan struct{}, maxOutbox),
		unsent: make(chan event, maxOutbox),
	}
}

var errOutboxFull = errors.New("too many events wait for the bus")

// reserve reserves a slot. Callers reserve before they commit a change, because every committed
// change needs an event.
func (o *outbox) reserve() error {
	select {
	case o.slots <- struct{}{}:
		return nil
	default:
		return errOutboxFull
	}
}

// release returns a slot.
func (o *outbox) release() { <-o.slots }

// publish publishes an event once. After a failure, run retries it. Either way the slot is released
// in the end.
func (o *outbox) publish(ctx context.Context, e event) error {
	err := o.attempt(ctx, e)
	if err != nil {
		o.unsent <- e
		o.logger.Warn("cannot publish event, retrying", "tenant", e.tenant, "topic", e.topic,
			"error", err)
		return err
	}
	o.release()
	return nil
}

// attempt publishes an event once, within publishTimeout.
func (o *outbox) attempt(ctx context.Context, e event) error {
	if o.publisher == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	return o.publisher.Publish(ctx, e.tenant, e.topic, e.payload)
}

// run retries failed events until ctx ends.
func (o *outbox) run(ctx context.Context) error {
	pause := minPause
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-o.unsent:
			if o.retry(ctx, e) {
				pause = minPause
				continue
			}
		}
		_ = wakeup.Sleep(ctx, pause)
		pause = min(2*pause, maxPause)
	}
}

// retry returns true if the event is published or dropped. Otherwise it puts the event back.
func (o *outbox) retry(ctx context.Context, e event) bool {
	err := o.attempt(ctx, e)
	if err != nil && time.Since(e.since) < giveUpAfter {
		o.unsent <- e
		return false
	}
	if err != nil {
		o.logger.Error("event dropped", "tenant", e.tenant, "topic", e.topic, "error", err)
	}
	o.release()
	return true
}
