package rpc

import (
	"cmp"
	"context"
	"net/http"
	"strconv"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/internal/clusterservice"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
)

// Sizes of an export's pages in bytes. Both nodes hold one page in memory.
const (
	defaultExportPage = 256 << 10
	maxExportPage     = 1 << 20
)

// Export sends a tenant to another node.
func (s *peerService) Export(ctx context.Context, req *tenantryv1.ExportRequest,
	stream *connect.ServerStream[tenantryv1.ExportResponse]) error {
	if err := request.ValidateTenant("tenant", req.GetTenant()); err != nil {
		return err
	}
	size := int(req.GetPageBytes())
	if size == 0 || size > maxExportPage {
		size = defaultExportPage
	}
	wanted := make([]shard.KindVersion, len(req.GetKinds()))
	for i, k := range req.GetKinds() {
		wanted[i] = shard.KindVersion{Kind: k.GetName(), Hash: k.GetDefinitionHash()}
	}
	if req.GetBackground() {
		ctx = shard.InBackground(ctx)
	}
	asked := shard.ExportRequest{Tenant: req.GetTenant(), DoubtDue: req.GetDoubtDue()}
	end, err := s.node.Export(ctx, asked, wanted, size, exportStream{s.name, stream})
	if err != nil {
		return err
	}
	return stream.Send(&tenantryv1.ExportResponse{
		Part: &tenantryv1.ExportResponse_End_{End: endToProto(&end)},
	})
}

// exportStream writes an export to a stream.
type exportStream struct {
	node   string
	stream *connect.ServerStream[tenantryv1.ExportResponse]
}

// Begin implements [shard.ExportWriter].
func (e exportStream) Begin(kinds []*cache.Kind, proven bool) error {
	start := &tenantryv1.ExportResponse_Start{Node: e.node, Revalidate: !proven}
	for _, k := range kinds {
		start.Kinds = append(start.Kinds, &tenantryv1.KindDefinition{
			Name: k.Name, DefinitionHash: k.Definition,
		})
	}
	return e.stream.Send(&tenantryv1.ExportResponse{
		Part: &tenantryv1.ExportResponse_Start_{Start: start},
	})
}

// Page implements [shard.ExportWriter].
func (e exportStream) Page(kind *cache.Kind, entries []cache.ExportedEntry) error {
	page := &tenantryv1.ExportResponse_Page{
		Kind: kind.Name, Entries: make([]*tenantryv1.Entry, len(entries)),
	}
	for i := range entries {
		page.Entries[i] = peers.EntryToProto(&entries[i])
	}
	return e.stream.Send(&tenantryv1.ExportResponse{
		Part: &tenantryv1.ExportResponse_Page_{Page: page},
	})
}

func endToProto(end *cache.ExportResult) *tenantryv1.ExportResponse_End {
	m := &tenantryv1.ExportResponse_End{Undoubted: end.Consistent, Mark: end.Mark}
	for _, w := range end.Complete {
		m.Complete = append(m.Complete, &tenantryv1.ExportResponse_Completeness{
			Kind: w.Kind.Name, Age: durationpb.New(w.Age), Unsettled: w.Unsettled, Gap: uint32(w.Gap),
		})
	}
	for _, l := range end.Lists {
		list := &tenantryv1.ExportResponse_List{Kind: l.Kind.Name, Age: durationpb.New(l.Age)}
		if l.Unsettled {
			list.SettlesIn = durationpb.New(l.SettlesIn)
		}
		m.Lists = append(m.Lists, list)
	}
	return m
}

// Peek returns entries from memory that are known to be current.
func (s *peerService) Peek(_ context.Context,
	req *tenantryv1.PeekRequest) (*tenantryv1.PeekResponse, error) {
	if err := request.ValidateTenant("tenant", req.GetTenant()); err != nil {
		return nil, err
	}
	if len(req.GetItems()) > maxPeerReads {
		return nil, request.InvalidField("items", "more than "+strconv.Itoa(maxPeerReads))
	}
	res := &tenantryv1.PeekResponse{Results: make([]*tenantryv1.PeekResult, len(req.GetItems()))}
	bytes := 0
	for i, item := range req.GetItems() {
		res.Results[i] = &tenantryv1.PeekResult{}
		d := shard.KindVersion{Kind: item.GetKind(), Hash: item.GetDefinitionHash()}
		a, ok := s.node.Peek(req.GetTenant(), d, item.GetKey())
		if bytes += len(a.Value); ok && (i == 0 || bytes <= maxPeerBytes) {
			res.Results[i] = peers.PeekToProto(item.GetKey(), &a, s.node.Now())
		}
	}
	return res, nil
}

// TenantStates takes over the tenants that this node owns and another node wants to release.
func (s *peerService) TenantStates(_ context.Context,
	req *tenantryv1.TenantStatesRequest) (*tenantryv1.TenantStatesResponse, error) {
	if !req.GetActivate() {
		return nil, request.InvalidField("activate", "must be set")
	}
	names := req.GetTenants()
	if len(names) > shard.MaxTenantsPerCall {
		return nil, request.InvalidField("tenants", "more than "+strconv.Itoa(shard.MaxTenantsPerCall))
	}
	for _, name := range names {
		if err := request.ValidateTenant("tenants", name); err != nil {
			return nil, err
		}
	}
	err := cmp.Or(
		checkLength("idle", len(req.GetIdle()), names),
		checkLength("nothing_more", len(req.GetNothingMore()), names),
		checkLength("in_doubt", len(req.GetInDoubt()), names),
		checkLength("watches", len(req.GetWatches()), names))
	if err != nil {
		return nil, err
	}
	states := s.node.TakeOver(req.GetNode(), activitiesFromProto(req))
	res := &tenantryv1.TenantStatesResponse{
		Epoch: s.epoch(), States: make([]tenantryv1.TenantState, len(states)),
	}
	for i, state := range states {
		res.States[i] = clusterservice.TenantState(state)
	}
	return res, nil
}

func activitiesFromProto(req *tenantryv1.TenantStatesRequest) []shard.Activity {
	activities := make([]shard.Activity, len(req.GetTenants()))
	for i, name := range req.GetTenants() {
		activities[i] = shard.Activity{
			Tenant: name, Idle: max(0, elementOrZero(req.GetIdle(), i).AsDuration()),
			OnlyListedKinds: elementOrZero(req.GetNothingMore(), i),
			InDoubt:         elementOrZero(req.GetInDoubt(), i),
			Watches:         int(elementOrZero(req.GetWatches(), i)),
		}
	}
	return activities
}

// elementOrZero returns an element of an optional list.
func elementOrZero[T any](list []T, i int) (one T) {
	if len(list) > 0 {
		one = list[i]
	}
	return one
}

// checkLength checks the length of an optional list with one element for each tenant.
func checkLength(field string, n int, names []string) error {
	if n > 0 && n != len(names) {
		return request.InvalidField(field, "needs one element for each tenant")
	}
	return nil
}

// Tenants sends the active tenants to a joining node.
func (s *peerService) Tenants(_ context.Context, _ *tenantryv1.TenantsRequest,
	stream *connect.ServerStream[tenantryv1.TenantsResponse]) error {
	return s.node.ActiveTenants(func(page []shard.Activity) error {
		res := &tenantryv1.TenantsResponse{Tenants: make([]*tenantryv1.TenantActivity, len(page))}
		for i, a := range page {
			res.Tenants[i] = &tenantryv1.TenantActivity{Tenant: a.Tenant, Idle: durationpb.New(a.Idle)}
		}
		return stream.Send(res)
	})
}

// minExportFlush is the smallest part of an export that is flushed before its end.
const minExportFlush = 32 << 10

// bufferExports collects the small messages of an export into larger writes. Nobody waits for a
// single message, and flushing each one would take most of the time of both nodes.
func bufferExports(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == tenantryv1connect.PeerServiceExportProcedure {
			w = &exportBuffer{ResponseWriter: w}
		}
		next.ServeHTTP(w, r)
	})
}

// exportBuffer ignores a Flush until minExportFlush bytes are written.
type exportBuffer struct {
	http.ResponseWriter
	unflushed int // bytes
}

// Connect and [http.ResponseController] look for these methods.
var _ interface {
	http.Flusher
	Unwrap() http.ResponseWriter
} = (*exportBuffer)(nil)

func (g *exportBuffer) Write(p []byte) (n int, err error) {
	n, err = g.ResponseWriter.Write(p)
	g.unflushed += n
	return n, err
}

// Flush implements [http.Flusher].
func (g *exportBuffer) Flush() {
	if g.unflushed >= minExportFlush {
		g.unflushed = 0
		_ = http.NewResponseController(g.ResponseWriter).Flush() // the next write fails, too
	}
}

// Unwrap is for [http.ResponseController].
func (g *exportBuffer) Unwrap() http.ResponseWriter { return g.ResponseWriter }
