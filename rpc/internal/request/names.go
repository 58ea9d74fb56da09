package request

import (
	"net/http"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/shard"
)

// Names gives tenants and keys their one spelling, for origins that ignore letter case. Each name
// passes through it where it enters, before permissions, limits, and the ring. The zero value
// changes nothing.
type Names struct {
	FoldTenant func(tenant string) string
	FoldKey    func(kind, key string) string
	// Spelling describes both functions.
	Spelling func() peers.Spelling
}

// OwnSpelling returns the current spelling of this node, which may be unknown.
func (n *Names) OwnSpelling() peers.Spelling {
	if n.Spelling == nil {
		return ""
	}
	return n.Spelling()
}

// accept folds the names of a request. It returns [shard.ErrNotHeld] to a node that means other
// items by them. That node then asks the next owner, or the origin.
func (n *Names) accept(header http.Header, message any) error {
	ours, theirs := n.OwnSpelling(), peers.Spelling(header.Get(peers.SpellingHeader))
	areKnown := ours != "" && theirs != ""
	if areKnown && ours != theirs && isAmbiguous(message, ours, theirs) {
		return shard.ErrNotHeld
	}
	n.foldMessage(message)
	return nil
}

// isAmbiguous reports whether the answer to a request depends on the difference of two spellings.
func isAmbiguous(message any, a, b peers.Spelling) bool {
	tenants, kinds := a.Compare(b)
	switch m := message.(type) {
	case *tenantryv1.PeerServiceGetRequest:
		return slices.ContainsFunc(m.GetReads(), func(read *tenantryv1.PeerRead) bool {
			if read.GetQuestion() != nil {
				return tenants || slices.ContainsFunc(kinds, decision.IsInput)
			}
			return tenants || slices.Contains(kinds, read.GetKind())
		})
	case *tenantryv1.KeysRequest:
		return tenants || slices.Contains(kinds, m.GetKind())
	case *tenantryv1.ExportRequest, *tenantryv1.PeekRequest, *tenantryv1.AwaitListsRequest:
		return tenants // the definition of a kind covers its keys
	case *tenantryv1.WatchRequest, *tenantryv1.FollowRequest:
		return true
	}
	return false
}

// Tenant returns the spelling of a tenant.
func (n *Names) Tenant(name string) string {
	if n.FoldTenant == nil {
		return name
	}
	return n.FoldTenant(name)
}

// Key returns the spelling of an entry.
func (n *Names) Key(k Key) Key {
	return Key{n.Tenant(k.Tenant), k.Kind, n.Item(k.Kind, k.Key)}
}

// Item returns the spelling of a key of a kind.
func (n *Names) Item(kind, key string) string {
	if n.FoldKey == nil {
		return key
	}
	return n.FoldKey(kind, key)
}

// FoldsKeys reports whether a key of a kind has several spellings.
func (n *Names) FoldsKeys(kind string) bool { return n.Item(kind, "a") == n.Item(kind, "A") }

// foldMessage folds the tenants of a request, and the keys that stand beside their kind.
func (n *Names) foldMessage(message any) {
	switch m := message.(type) {
	case *tenantryv1.ListTenantsRequest:
		m.Prefix = n.Tenant(m.Prefix)
	case *tenantryv1.BatchGetRequest:
		for _, item := range m.Items {
			item.Key = n.Item(item.Kind, item.Key)
		}
	case peerReads: // their node may have folded them before a reload
		for _, read := range m.GetReads() {
			n.foldMessage(read)
		}
	case *tenantryv1.FollowRequest:
		for _, c := range m.GetCommands() {
			n.foldMessage(c)
		}
	case keyed:
		setField(m, "key", m.GetKey(), n.Item(m.GetKind(), m.GetKey()))
	case multiKeyed:
		for i, key := range m.GetKeys() {
			m.GetKeys()[i] = n.Item(m.GetKind(), key)
		}
	}
	if m, ok := message.(tenanted); ok {
		setField(m, "tenant", m.GetTenant(), n.Tenant(m.GetTenant()))
	}
}

type tenanted interface{ GetTenant() string }

type peerReads interface{ GetReads() []*tenantryv1.PeerRead }

type keyed interface {
	GetKind() string
	GetKey() string
}

type multiKeyed interface {
	GetKind() string
	GetKeys() []string
}

// A message that matches none of these interfaces is not folded.
var (
	_ tenanted   = (*tenantryv1.GetRequest)(nil)
	_ peerReads  = (*tenantryv1.PeerServiceGetRequest)(nil)
	_ keyed      = (*tenantryv1.GetRequest)(nil)
	_ multiKeyed = (*tenantryv1.InvalidateKindRequest)(nil)
)

func setField(message any, name protoreflect.Name, old, value string) {
	if m, ok := message.(protoreflect.ProtoMessage); ok && value != old {
		r := m.ProtoReflect()
		r.Set(r.Descriptor().Fields().ByName(name), protoreflect.ValueOfString(value))
	}
}

// foldingConn folds the requests of a stream.
type foldingConn struct {
	connect.StreamingHandlerConn

	names *Names
}

func (c foldingConn) Receive(message any) error {
	if err := c.StreamingHandlerConn.Receive(message); err != nil {
		return err
	}
	return c.names.accept(c.RequestHeader(), message)
}
