package origin

import (
	_ "embed"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// family is a family of items with its events and its views.
type family struct {
	topic, alias string
	// key is the format of the event data that identifies the item. value is the format of the
	// data that sets it to a number.
	key, value string
	views      []view
}

// view shows the items of a family as the documents of one kind.
type view struct {
	kind     string
	critical bool
	// collection and suffix are the parts of the path before and after the key.
	collection, suffix string
	// document is the format of a document with its key, its number, and its version.
	document string
	// marker precedes the number in the value that a node answers.
	marker string
}

// families returns all families. The items of users have two views. Live balances are critical,
// as in the preset crm-live. STATUS, ROLE, and PERMISSION are the words of [meaning].
func families(live bool) []family {
	return []family{
		{"credit-configs", "credit-config-changed", `"operationCode":%q`, `,"newValue":%d`, []view{{
			"credit-config", true, "credit-configs", "",
			`{"operationCode":%q,"creditCost":%d%s}`, `"cost":`,
		}}},
		{"roles", "role-changed", `"roleId":%q`, `,"permissions":["p%d","PERMISSION"]`, []view{{
			"role", true, "roles", "",
			`{"roleId":%q,"roleName":"a role","permissions":["p%d","PERMISSION"]%s}`, `["p`,
		}}},
		{"users", "user-changed", `"userId":%q`, `,"status":"STATUS","roles":["r%d",ROLE]`, []view{{
			"user-status", true, "user-status", "",
			`{"userId":%q,"status":"STATUS","roles":["r%d",ROLE]%s}`, `["r`,
		}, {
			"user", false, "users", "", `{"userId":%q,"n":%d%s}`, `"n":`,
		}}},
		{"configs", "config-changed", `"name":%q`, `,"value":{"n":%d}`, []view{{
			"config", true, "configs", "", `{"name":%q,"value":{"n":%d}%s}`, `"n":`,
		}}},
		{balances, "credit-balance-changed", `"userId":%q`, `,"availableCredits":%d`, []view{{
			"credit-balance", live, "users", "credits",
			`{"userId":%q,"availableCredits":%d%s}`, `"availableCredits":`,
		}}},
	}
}

// balances is the topic of the family whose values change with use. Only live ones have versions.
const balances = "credit-balances"

// liveBalances reports whether the events of balances, the last of the kinds, have values.
func liveBalances(kinds []history.Kind) bool {
	balance := &kinds[len(kinds)-1]
	return balance.Critical || balance.Published
}

// UnlistBalances makes live balances a reference kind, as in the preset crm-events.
func UnlistBalances(kinds []history.Kind) {
	balance := &kinds[len(kinds)-1]
	balance.Critical = false
	balance.Published = true
}

// listName returns the last part of the path of the view's list.
func (v *view) listName() string {
	if v.suffix != "" {
		return balances
	}
	return v.collection
}

// meaning fills in the words of a user or a role that decisions depend on.
func meaning(text string, i *item, c history.Commit) string {
	status, role, permission := "suspended", `"none"`, "none"
	if c.Active() {
		status = "active"
	}
	if c.HasRole() {
		role = i.role
	}
	if c.Permits() {
		permission = "*"
	}
	text = strings.Replace(saasMeaning(text, i, c), "STATUS", status, 1)
	text = strings.Replace(text, "[ROLE]", "["+strings.TrimPrefix(role, `"none"`)+"]", 1)
	text = strings.Replace(text, "ROLE", role, 1)
	return strings.Replace(text, "PERMISSION", permission, 1)
}

// views returns the views of all families, in the order of [Kinds].
func views(families []family) (all []view) {
	for _, f := range families {
		all = append(all, f.views...)
	}
	return all
}

// Kinds returns the kinds. The times apply to the critical ones.
func Kinds(ttl, maxStale time.Duration, liveBalances bool) (kinds []history.Kind) {
	for _, v := range views(families(liveBalances)) {
		k := history.Kind{Name: v.kind, Critical: v.critical, TTL: ttl, MaxStale: maxStale}
		if !v.critical {
			k.TTL, k.MaxStale = ttl/2, 4*maxStale
		}
		if v.suffix != "" && !v.critical {
			k.TTL = 5 * time.Second
		}
		k.NegativeTTL = ttl / 2
		kinds = append(kinds, k)
	}
	return kinds
}

var (
	//go:embed kinds.yaml
	kindsFile string
	//go:embed balance.yaml
	balanceKind string
	//go:embed balance-live.yaml
	liveBalanceKind string
)

// KindsFile returns the kinds file of the nodes: the crm kinds that have events, with the times
// of the run.
func KindsFile(kinds []history.Kind) string {
	balance := balanceKind
	if liveBalances(kinds) {
		balance = liveBalanceKind
	}
	if kinds[len(kinds)-1].Published {
		balance = strings.Replace(balance, "class: critical", "class: reference", 1)
		balance = strings.Replace(balance, "list: /api/tenants/{tenant}/credit-balances", "", 1)
	}
	return withTimes(kindsFile+balance, kinds)
}

// Overrides returns the key kinds.overrides, with the times of the run and a definition.
func Overrides(kinds []history.Kind, d history.Definitions) string {
	var all []string
	for _, k := range kinds {
		keys := fmt.Sprintf("ttl: %v, negative_ttl: %v, max_stale: %v", k.TTL, k.NegativeTTL, k.MaxStale)
		if member, event, document := amountOf(&k); member != "" && d == history.Scaled {
			const scaled = `, %s: {value: {%s: "int(%s) * %d"}}`
			keys += fmt.Sprintf(scaled, "event", member, event, history.Scale)
			keys += fmt.Sprintf(scaled, "document", member, document, history.Scale)
		}
		all = append(all, k.Name+": {"+keys+"}")
	}
	return "overrides: {" + strings.Join(all, ", ") + "}"
}

// amountOf returns where the values, events, and documents of a kind have an amount, if at all.
func amountOf(k *history.Kind) (member, event, document string) {
	switch k.Name {
	case "credit-config":
		return "cost", "event.data.newValue", "doc.creditCost"
	case "credit-balance":
		return "availableCredits", "event.data.availableCredits", "doc.availableCredits"
	}
	return "", "", ""
}

// withTimes fills in the times of a kinds file.
func withTimes(file string, kinds []history.Kind) string {
	pairs := []string{"NEGATIVE_TTL", kinds[0].NegativeTTL.String()}
	for _, k := range kinds {
		pairs = append(pairs, "TTL_"+k.Name, k.TTL.String(), "STALE_"+k.Name, k.MaxStale.String())
	}
	return strings.NewReplacer(pairs...).Replace(file)
}

func (v *view) render(i *item, c history.Commit) string {
	version := ""
	if c.Version != 0 {
		version = fmt.Sprintf(`,"version":%d`, c.Version)
	}
	return meaning(fmt.Sprintf(v.document, i.key, c.Number, version), i, c)
}

// SetValue records the value that a read has returned for its entry.
func (o *Origin) SetValue(q *history.Read, value []byte) {
	_, rest, _ := strings.Cut(string(value), o.views[o.log.Entries[q.Entry].Kind].marker)
	end := strings.IndexFunc(rest, func(r rune) bool { return r < '0' || r > '9' })
	n, err := strconv.ParseUint(rest[:max(end, 0)], 10, 64)
	if err != nil || n == 0 {
		q.Result = history.Malformed
		return
	}
	q.Result, q.Number = history.Value, uint32(n)
	if member, _, _ := amountOf(o.log.KindOf(q)); member != "" {
		q.Number = q.Unscale(n)
	}
}

// Announcement is the content of an event about a commit.
type Announcement struct {
	// Value includes the whole value. Without it, the event invalidates.
	Value bool
	// Versioned includes the version, if the item has one.
	Versioned bool
	// Alias uses the second name of the topic.
	Alias bool
}

// String returns the text for people.
func (a Announcement) String() string {
	text := "invalidates"
	if a.Value {
		text = "sets"
	}
	if a.Versioned {
		text += ", versioned"
	}
	return text
}

// Event returns the channel and the message of an event about a commit.
func (o *Origin) Event(index int, c history.Commit, a Announcement) (channel, message string) {
	i := &o.items[index]
	topic := i.family.topic
	if a.Alias {
		topic = i.family.alias
	}
	data := fmt.Sprintf(i.family.key, i.key)
	if a.Value && !c.Absent {
		data += meaning(fmt.Sprintf(i.family.value, c.Number), i, c)
	}
	head := fmt.Sprintf(`"eventId":"c%d","eventType":%q,"tenantId":%q,"occurredAt":%q`, c.Number,
		i.family.alias, i.tenant, time.Now().Format(time.RFC3339Nano))
	if a.Versioned && c.Version != 0 {
		head += fmt.Sprintf(`,"version":%d`, c.Version)
	}
	if c.Absent && a.Value {
		head += `,"deleted":true`
	}
	return ChannelOf(i.tenant, topic), fmt.Sprintf(`{%s,"data":{%s}}`, head, data)
}

// Filler returns the channel and the message of an event about one of a few keys that nobody reads.
func Filler(tenant string, n int) (channel, message string) {
	const format = `{"tenantId":%q,"data":{"operationCode":"filler%d"}}`
	return Channel(tenant), fmt.Sprintf(format, tenant, n%25)
}

// ChannelOf returns the channel of a topic of a tenant.
func ChannelOf(tenant, topic string) string { return "crm:" + tenant + ":" + topic }

// Channel returns one of a tenant's channels.
func Channel(tenant string) string { return ChannelOf(tenant, families(false)[0].topic) }

// Channels returns all channels of the given number of tenants.
func Channels(tenants int) (all []string) {
	for t := range tenants {
		for _, f := range families(false) {
			all = append(all, ChannelOf(Tenant(t), f.topic), ChannelOf(Tenant(t), f.alias))
		}
	}
	return all
}
