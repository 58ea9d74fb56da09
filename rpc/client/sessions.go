package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tenantry/tenantry/rpc/client/internal/near"
	"github.com/tenantry/tenantry/rpc/client/internal/session"
)

const defaultNearBytes = 64 << 20

// sessions holds the sessions and the copies of a client.
type sessions struct {
	pools  *session.Pools
	store  *near.Store
	pauses near.Pauses
	kept   tenantSet
	// warned is set after the log has named the size that the copies need.
	warned atomic.Bool
	life   context.Context //nolint:containedctx // it ends with the client, not with a call
	end    context.CancelFunc
}

func newSessions(config *Config, n *nodes, log *slog.Logger) (*sessions, error) {
	kept, err := parseTenants(config.NearCache.Tenants)
	switch size := config.NearCache.Bytes; {
	case err != nil:
		return nil, err
	case size < 0:
		return nil, errors.New("negative NearCache.Bytes; use 0 for the default")
	case size > 0 && len(config.NearCache.Tenants) == 0:
		return nil, errors.New(`no NearCache.Tenants; name some, or "*" for all`)
	}
	if size := config.NearCache.Bytes; size > 0 && size < near.MinSize {
		log.Warn("tenantry: NearCache.Bytes is too small to keep the inputs of a decision; "+
			"it counts bytes, so write 64 << 20 for 64 MiB", "bytes", size)
	}
	s := &sessions{kept: kept, store: near.NewStore(cmp.Or(config.NearCache.Bytes, defaultNearBytes))}
	s.life, s.end = context.WithCancel(context.Background())
	pools := session.Config{
		Dial: n.dial, AdmitRetry: n.overloads.admitRetry, Store: s.store, Logger: log,
	}
	for _, to := range n.all {
		pools.Nodes = append(pools.Nodes, to.url)
		if config.Route && pools.MemberScheme != "https" { // a token for TLS never travels without
			pools.MemberScheme = to.url.Scheme
		}
	}
	s.pools = session.NewPools(pools)
	return s, nil
}

func (s *sessions) close() {
	s.end()
	s.pools.Close()
}

// untilClosed returns a context that ends with the sessions of the client, if it has any.
func (c *shared) untilClosed(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.sessions == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.sessions.life, func() { cancel(ErrClosed) })
	if c.sessions.life.Err() != nil {
		cancel(ErrClosed)
	}
	return ctx, func() { stop(); cancel(nil) }
}

// orClosed returns [ErrClosed] if that has ended ctx, and otherwise err.
func orClosed(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), ErrClosed) {
		return ErrClosed
	}
	return err
}

// forget deletes the copies of a tenant, so that the next read does not overtake the node's drop.
func (c *shared) forget(tenant string) {
	if c.sessions != nil {
		c.sessions.pools.Forget(tenant)
	}
}

// warnOfShortage logs once that eviction is steady.
func (c *shared) warnOfShortage() {
	needed := c.sessions.store.Needed()
	if needed == 0 || c.sessions.warned.Swap(true) {
		return
	}
	c.log.Warn("tenantry: the near cache evicts copies that are in use, so calls wait for nodes; "+
		"raise NearCache.Bytes to needed_bytes", "needed_bytes", needed)
}

// tenantSet is [NearCache.Tenants] in lower case.
type tenantSet struct {
	names    map[string]bool
	prefixes []string
}

func parseTenants(patterns []string) (tenantSet, error) {
	set := tenantSet{names: make(map[string]bool)}
	valid := regexp.MustCompile(`^([\w.-]{1,64}\*?|\*)$`)
	for i, pattern := range patterns {
		if !valid.MatchString(pattern) {
			return set, fmt.Errorf(`invalid NearCache.Tenants[%d] %q; write "acme", "eu-*", or "*"`,
				i, pattern)
		}
		if name, isPrefix := strings.CutSuffix(strings.ToLower(pattern), "*"); isPrefix {
			set.prefixes = append(set.prefixes, name)
		} else {
			set.names[name] = true
		}
	}
	return set, nil
}

func (s *tenantSet) has(tenant string) bool {
	tenant = strings.ToLower(tenant)
	return s.names[tenant] ||
		slices.ContainsFunc(s.prefixes, func(p string) bool { return strings.HasPrefix(tenant, p) })
}
