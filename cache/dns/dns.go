// Package dns is internal to Tenantry. It tells an outage of DNS from a name that does not exist.
// During an outage, a node keeps the connections and the callers that it has. When a name is gone,
// it must not.
//
// Go's own errors are not enough for that. It tries a short name in each search domain, then bare,
// and prefers the last error. A cache on the machine, such as NodeLocal DNSCache, still denies the
// bare name while the cluster's server is down. So Go reports "no such host".
//
// The package has no state, and imports nothing of the product.
package dns

import (
	"context"
	"errors"
	"net"
)

// IsOutage reports whether an error of [LookupHost] or [Dial] means that DNS gave no answer. "No
// such host" is an answer.
func IsOutage(err error) bool {
	lookup, ok := errors.AsType[*net.DNSError](err)
	return ok && !lookup.IsNotFound
}

// LookupHost is [net.Resolver.LookupHost] with errors for [IsOutage].
func LookupHost(ctx context.Context, host string) ([]string, error) {
	return withResolver(func(r *net.Resolver) ([]string, error) { return r.LookupHost(ctx, host) })
}

// Dial is [net.Dialer.DialContext] with errors for [IsOutage].
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return withResolver(func(r *net.Resolver) (net.Conn, error) {
		return (&net.Dialer{Resolver: r}).DialContext(ctx, network, address)
	})
}

// withResolver calls use again after "no such host", with a resolver that stops at the first search
// domain without an answer. That one must not come first: a single broken domain would fail it.
func withResolver[T any](use func(*net.Resolver) (T, error)) (T, error) {
	usual := net.DefaultResolver
	result, err := use(usual)
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsNotFound {
		return use(&net.Resolver{PreferGo: usual.PreferGo, Dial: usual.Dial, StrictErrors: true})
	}
	return result, err
}
