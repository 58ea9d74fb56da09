package clusterservice

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

// GetTenant describes a tenant on one node, or on all of its owners together. It names the owners
// that do not answer. Without any owner, this node answers alone.
func (s *Service) GetTenant(ctx context.Context,
	req *tenantryv1.GetTenantRequest) (*tenantryv1.GetTenantResponse, error) {
	tenant := req.GetTenant()
	if err := request.ValidateTenant("tenant", tenant); err != nil {
		return nil, err
	}
	if err := request.AuthorizeTenant(ctx, tenant, auth.ScopeRead); err != nil {
		return nil, err
	}
	var res *tenantryv1.GetTenantResponse
	switch node := req.GetNode(); {
	case request.IsForwarded(ctx) || node == s.name:
		res = s.describe(tenant)
	case node != "":
		var err error
		if res, err = askMember(ctx, s, node,
			func(ctx context.Context, c clusterClient) (*tenantryv1.GetTenantResponse, error) {
				return c.GetTenant(ctx, req)
			}); err != nil {
			return nil, err
		}
	default:
		res = s.describeOnOwners(ctx, req)
	}
	hideFaultTexts(ctx, res.GetFaults())
	return res, nil
}

func (s *Service) describe(tenant string) *tenantryv1.GetTenantResponse {
	d := s.node.Describe(tenant)
	return s.tenantMessage(&d)
}

func (s *Service) describeOnPeers(ctx context.Context, to []shard.Peer,
	req *tenantryv1.GetTenantRequest) ([]*tenantryv1.GetTenantResponse, []error) {
	return forEachPeer(ctx, s, to,
		func(ctx context.Context, c clusterClient) (*tenantryv1.GetTenantResponse, error) {
			return c.GetTenant(ctx, req)
		})
}

// ownerTimeout bounds the time in which an owner describes a tenant, so that the others' answers
// arrive before a caller gives up.
const ownerTimeout = 2 * time.Second

// describeOnOwners asks all owners and adds up their answers.
func (s *Service) describeOnOwners(ctx context.Context,
	req *tenantryv1.GetTenantRequest) *tenantryv1.GetTenantResponse {
	tenant := req.GetTenant()
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	others := s.others(ctx, func() []shard.Peer { return s.node.OtherOwners(tenant) })
	answers, errs := s.describeOnPeers(ctx, others, req)
	var all []*tenantryv1.GetTenantResponse
	var missing []string
	for i, answer := range answers {
		if errs[i] == nil {
			all = append(all, answer)
		} else {
			missing = append(missing, others[i].Name)
		}
	}
	if len(all) == 0 || s.node.Owns(tenant) {
		all = append(all, s.describe(tenant))
	}
	total := all[0]
	if len(all) > 1 {
		total = sum(all, s.owners(tenant).names)
	}
	total.MissingOwners = missing
	return total
}

// Limits of the lists in a sum.
const (
	maxSumEvents = 8
	maxSumFaults = 16
)

// sum adds up the descriptions of a tenant on several nodes. Order has the names of its owners.
func sum(all []*tenantryv1.GetTenantResponse, order []string) *tenantryv1.GetTenantResponse {
	rank := func(t *tenantryv1.GetTenantResponse) int {
		if i := slices.Index(order, t.GetNode()); i >= 0 {
			return i
		}
		return len(order)
	}
	slices.SortStableFunc(all,
		func(a, b *tenantryv1.GetTenantResponse) int { return rank(a) - rank(b) })
	main := max(0, slices.IndexFunc(all, func(t *tenantryv1.GetTenantResponse) bool {
		return t.GetState() != tenantryv1.TenantState_TENANT_STATE_COLD
	}))
	total := proto.CloneOf(all[main])
	for i, t := range all {
		total.Nodes = append(total.Nodes, summarize(t))
		if i == main {
			continue
		}
		addCounts(total, t)
		addKinds(total, t)
		total.Channels = append(total.Channels, t.GetChannels()...)
		addEvents(total, t)
		total.Faults = append(total.Faults, t.GetFaults()...)
	}
	slices.Sort(total.Channels)
	total.Channels = slices.Compact(total.Channels)
	total.LastEvents = latest(total.LastEvents, maxSumEvents)
	total.Faults = latest(total.Faults, maxSumFaults)
	return total
}

func summarize(t *tenantryv1.GetTenantResponse) *tenantryv1.TenantSummary {
	summary := &tenantryv1.TenantSummary{
		Tenant: t.GetTenant(), Node: t.GetNode(), State: t.GetState(), Bytes: t.GetBytes(),
		Idle: t.GetIdle(), Primary: slices.Index(t.GetOwners(), t.GetNode()) == 0, Owners: t.GetOwners(),
		Doubtful: t.GetDoubtful(),
	}
	for _, k := range t.GetKinds() {
		summary.Entries += k.GetEntries()
		summary.Hits += k.GetHits()
		summary.Misses += k.GetMisses()
	}
	for _, f := range t.GetFaults() {
		if !f.GetOver() {
			summary.Faults++
		}
	}
	return summary
}

// latest returns at most n of the items, the latest first.
func latest[T interface{ GetAge() *durationpb.Duration }](items []T, n int) []T {
	slices.SortStableFunc(items, func(a, b T) int {
		return cmp.Compare(a.GetAge().AsDuration(), b.GetAge().AsDuration())
	})
	return items[:min(n, len(items))]
}

func addCounts(total, t *tenantryv1.GetTenantResponse) {
	stats, more := total.GetCacheStats(), t.GetCacheStats()
	reads, moreReads := float64(total.GetRequests()), float64(t.GetRequests())
	if reads+moreReads > 0 {
		stats.AvgResponseTime = duration(time.Duration(
			(float64(stats.GetAvgResponseTime().AsDuration())*reads +
				float64(more.GetAvgResponseTime().AsDuration())*moreReads) / (reads + moreReads)))
	}
	stats.CriticalHits += more.GetCriticalHits()
	stats.CriticalMisses += more.GetCriticalMisses()
	stats.ReferenceHits += more.GetReferenceHits()
	stats.ReferenceMisses += more.GetReferenceMisses()
	total.Bytes += t.GetBytes()
	total.BytesLimit += t.GetBytesLimit()
	total.Watches += t.GetWatches()
	total.Requests += t.GetRequests()
	total.Events += t.GetEvents()
	total.Evictions += t.GetEvictions()
	total.OriginRequests += t.GetOriginRequests()
	total.Doubtful = total.GetDoubtful() || t.GetDoubtful()
	total.Preloaded = total.GetPreloaded() || t.GetPreloaded()
	if t.Idle != nil && t.GetIdle().AsDuration() < total.GetIdle().AsDuration() {
		total.Idle = t.GetIdle()
	}
}

// addEvents adds the events that no other node has shown. Every owner gets every event.
func addEvents(total, t *tenantryv1.GetTenantResponse) {
	known := total.GetLastEvents()
	for _, e := range t.GetLastEvents() {
		same := func(k *tenantryv1.TenantEvent) bool {
			return k.GetEventId() == e.GetEventId() && k.GetTopic() == e.GetTopic() &&
				k.GetType() == e.GetType() && k.GetKind() == e.GetKind() && k.GetKey() == e.GetKey() &&
				k.GetVersion() == e.GetVersion() && k.GetReason() == e.GetReason()
		}
		if !slices.ContainsFunc(known, same) {
			total.LastEvents = append(total.LastEvents, e)
		}
	}
}

func addKinds(total, t *tenantryv1.GetTenantResponse) {
	for _, more := range t.GetKinds() {
		i := slices.IndexFunc(total.GetKinds(), func(k *tenantryv1.TenantKind) bool {
			return k.GetKind() == more.GetKind()
		})
		if i < 0 {
			total.Kinds = append(total.Kinds, more)
			continue
		}
		k := total.GetKinds()[i]
		k.Entries += more.GetEntries()
		k.NegativeEntries += more.GetNegativeEntries()
		k.Bytes += more.GetBytes()
		k.Hits += more.GetHits()
		k.Misses += more.GetMisses()
		k.Complete = k.GetComplete() && more.GetComplete()
	}
}

// TenantState converts a state. The protobuf enum starts at 1 instead of 0.
func TenantState(s shard.State) tenantryv1.TenantState { return tenantryv1.TenantState(s) + 1 }

// tenantMessage converts the description of a tenant.
func (s *Service) tenantMessage(d *shard.Description) *tenantryv1.GetTenantResponse {
	o := s.owners(d.Name)
	m := &tenantryv1.GetTenantResponse{
		Tenant: d.Name, Node: s.name, Epoch: s.epoch(),
		Owners: o.names, Partition: uint32(o.partition), State: TenantState(d.State),
		Generation: d.Generation, Doubtful: d.Doubtful, Preloaded: d.Preloaded,
		Bytes: uint64(d.Bytes), BytesLimit: uint64(d.BytesLimit), Events: d.Events,
		Evictions: d.Stats.Evictions, OriginRequests: d.Stats.OriginRequests, Watches: uint32(d.Watches),
		CacheStats: cacheStats(d), Channels: d.Channels, Load: loadMessage(&d.Load),
	}
	perSecond, _ := s.tenantRate(d.Name)
	m.RequestsPerSecondLimit = uint32(perSecond)
	if d.State != shard.Cold {
		m.InState, m.Idle = duration(d.InState), duration(d.Idle)
	}
	if d.Proven {
		m.ProofAge = duration(d.ProofAge)
	}
	for i := range d.Kinds {
		k := &d.Kinds[i]
		m.Requests += k.Hits + k.Misses
		m.Kinds = append(m.Kinds, kindMessage(k))
	}
	for i := range d.RecentEvents {
		m.LastEvents = append(m.LastEvents, eventMessage(&d.RecentEvents[i]))
	}
	for i := range d.Faults {
		m.Faults = append(m.Faults, FaultMessage(&d.Faults[i], s.name))
	}
	return m
}

// cacheStats adds up the reads of each class.
func cacheStats(d *shard.Description) *tenantryv1.CacheStats {
	m := &tenantryv1.CacheStats{AvgResponseTime: duration(d.Stats.MeanRead)}
	for i := range d.Kinds {
		switch k := &d.Kinds[i]; k.Class {
		case cache.Critical:
			m.CriticalHits += k.Hits
			m.CriticalMisses += k.Misses
		case cache.Reference:
			m.ReferenceHits += k.Hits
			m.ReferenceMisses += k.Misses
		}
	}
	return m
}

func kindMessage(k *shard.KindDescription) *tenantryv1.TenantKind {
	return &tenantryv1.TenantKind{
		Kind: k.Name, Class: k.Class.String(), Entries: uint64(k.Entries),
		NegativeEntries: uint64(k.Negative), Bytes: uint64(k.Bytes), Complete: k.Complete,
		Hits: k.Hits, Misses: k.Misses, Ttl: duration(k.TTL),
	}
}

func loadMessage(l *shard.LoadDescription) *tenantryv1.TenantLoad {
	m := &tenantryv1.TenantLoad{
		Error: l.LastError, MissingKinds: l.Missing, Failures: uint32(l.Failures),
	}
	if l.Age > 0 {
		m.Age = duration(l.Age)
	}
	if l.RetryScheduled {
		m.RetryIn = duration(l.RetryIn)
	}
	return m
}

// FaultMessage converts a fault of a node.
func FaultMessage(f *faults.Fault, node string) *tenantryv1.Fault {
	text := f.Text
	if f.Response != "" {
		text += "; response " + f.Response
	}
	return &tenantryv1.Fault{
		Node: node, Tenant: f.Tenant, Kind: f.Kind, Reason: f.Reason,
		Text: validText(text),
		Age:  duration(time.Since(f.Last)), Failures: uint32(f.Failures), Over: f.Over,
	}
}

// duration rounds to a precision that people can read. Commands and logs round in the same way.
func duration(d time.Duration) *durationpb.Duration {
	if d < time.Millisecond {
		return durationpb.New(d.Round(time.Microsecond))
	}
	return durationpb.New(d.Round(time.Millisecond))
}

func eventMessage(e *shard.Event) *tenantryv1.TenantEvent {
	m := &tenantryv1.TenantEvent{
		Topic: e.Topic, EventId: e.ID, Type: e.Type, Age: duration(e.Age), Effect: e.Effect,
		Kind: e.Kind, Key: e.Key, Reason: e.Reason,
	}
	if e.Versioned {
		m.Version = &e.Version
	}
	return m
}
