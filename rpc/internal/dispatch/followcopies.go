package dispatch

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/packed"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

// Digest names a copy in renewals, alike on all nodes. It is never 0. An absence has no value.
//
// A renewal must name the value, because a change without an event can escape the feed:
//
//  1. A client keeps a copy from the first owner.
//  2. The second owner reads a new value, while nobody follows the tenant there.
//  3. The feed moves to the second owner, which then verifies its value again.
//
// Users choose parts of values, so they must not be able to build a collision.
func Digest(kind, key string, value []byte, version uint64) uint64 {
	text := binary.AppendUvarint(make([]byte, 0, 256), version)
	text = packed.Append(packed.Append(text, kind), key)
	sum := sha256.Sum256(append(text, value...))
	return max(1, binary.LittleEndian.Uint64(sum[:]))
}

// copies converts an update with copies.
func (f *follow) copies(u *shard.WatchUpdate) *tenantryv1.FollowUpdate {
	if u.Copies.Renewed {
		return &tenantryv1.FollowUpdate{Id: u.ID, Renewal: toRenewal(u.Tenant, u.Copies.Entries)}
	}
	m := &tenantryv1.SessionInputs{Tenant: u.Tenant}
	for i := range u.Copies.Entries {
		c := &u.Copies.Entries[i]
		isRoster := c.Key == ""
		if c.Absent || (isRoster && !decision.MayBeAbsent(c.Kind.Name)) {
			continue
		}
		one := &tenantryv1.SessionCopy{
			Kind: c.Kind.Name, Key: c.Key, Value: c.Value,
			AgeMs: milliseconds(c.Age), KeepMs: milliseconds(c.TTL),
			Digest: Digest(c.Kind.Name, c.Key, c.Value, c.Version),
		}
		if c.Versioned {
			one.Version = &c.Version
		}
		if !isRoster {
			k := request.Key{Tenant: u.Tenant, Kind: c.Kind.Name, Key: c.Key}
			state := keyStateOf(f.reads.finder.processID, k, &c.Answer)
			one.Token = appendToken(make([]byte, 0, singleToken), state)
		}
		m.Copies = append(m.Copies, one)
	}
	return &tenantryv1.FollowUpdate{Id: u.ID, Inputs: m}
}

func toRenewal(tenant string, copies []cache.Copy) *tenantryv1.SessionRenewal {
	type named struct {
		digest uint64
		*cache.Copy
	}
	all := make([]named, len(copies))
	for i := range copies {
		c := &copies[i]
		all[i] = named{Digest(c.Kind.Name, c.Key, c.Value, c.Version), c}
	}
	slices.SortFunc(all, func(a, b named) int { return cmp.Compare(a.digest, b.digest) })
	m := &tenantryv1.SessionRenewal{Tenant: tenant}
	for _, c := range all {
		m.Digests = append(m.Digests, c.digest)
		m.AgesMs = append(m.AgesMs, milliseconds(c.Age))
		m.KeepMs = append(m.KeepMs, milliseconds(c.TTL))
	}
	return m
}

func toCopyReads(watch uint64, kinds []*tenantryv1.FollowReads) *shard.CopyReads {
	r := &shard.CopyReads{Watch: watch, Kinds: make([]shard.KindReads, len(kinds))}
	for i, m := range kinds {
		r.Kinds[i] = shard.KindReads{Kind: m.GetKind(), Count: m.GetCount(), Keys: m.GetKeys()}
	}
	return r
}

func milliseconds(d time.Duration) uint32 {
	return uint32(min(max(0, d.Milliseconds()), math.MaxUint32))
}
