package bench

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/url"
	"strings"

	"connectrpc.com/connect"
	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// IsRedis reports whether a URL names a port for the Redis protocol.
func IsRedis(server string) bool {
	scheme, _, ok := strings.Cut(strings.ToLower(server), "://")
	return ok && (scheme == "redis" || scheme == "rediss")
}

// redisPort asks over the Redis protocol, with a connection for each request in flight.
type redisPort struct {
	Workload

	client *redis.Client
	url    string
}

func (t *Test) connectRedis(cfg client.Config) (cluster, error) {
	u, err := url.Parse(cfg.Nodes[0])
	if err != nil || u.Hostname() == "" || u.User != nil || u.RawQuery != "" {
		return nil, errors.New("--server: must be a URL such as redis://127.0.0.1:7379; " +
			"pass the token with --token-file")
	}
	if t.Route || t.NearCache {
		return nil, errors.New("--route and --near-cache need an http or https URL in --server")
	}
	o := &redis.Options{
		Addr:     net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "7379")),
		PoolSize: t.Concurrency, PoolTimeout: t.Timeout, ReadBufferSize: 4096, WriteBufferSize: 4096,
		MaxRetries: -1, DialerRetries: 1, DisableIdentity: true,
		ContextTimeoutEnabled: true, ReadTimeout: -1,
		CredentialsProviderContext: func(ctx context.Context) (_, password string, err error) {
			password, err = cfg.Token(ctx)
			return "", password, err
		},
	}
	if u.Scheme == "rediss" {
		o.TLSConfig = cmp.Or(cfg.TLS, &tls.Config{MinVersion: tls.VersionTLS12})
	}
	return &redisPort{t.Workload, redis.NewClient(o), u.Scheme + "://" + o.Addr}, nil
}

func (r *redisPort) String() string { return r.url + ", over the Redis protocol" }

func (r *redisPort) Close() { _ = r.client.Close() }

func (r *redisPort) Ask(ctx context.Context, q load.Question) (load.Answer, error) {
	args := []any{"TENANTRY.AUTHORIZE", q.Tenant, q.Operation, q.Key}
	switch {
	case r.Kind != "":
		args = []any{"TENANTRY.GET", q.Tenant + ":" + r.Kind + ":" + q.Key}
	case r.SkipCredits:
		args = append(args, "SKIPCREDITS")
	}
	reply, err := r.client.Do(ctx, args...).Result()
	if err != nil {
		return load.Answer{}, clientError(err)
	}
	fields, ok := reply.(map[any]any)
	if !ok {
		return load.Answer{}, errors.New("the reply is no map of RESP3")
	}
	word := func(name string) string { return strings.ToUpper(fmt.Sprint(fields[name])) }
	allowed, _ := fields["allowed"].(bool)
	return load.Answer{Allowed: allowed, Freshness: &tenantryv1.Freshness{
		State:  tenantryv1.Freshness_State(tenantryv1.Freshness_State_value[word("freshness")]),
		Source: tenantryv1.Freshness_Source(tenantryv1.Freshness_Source_value[word("source")]),
	}}, nil
}

func (r *redisPort) Keys(ctx context.Context, tenant, kind string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		keys := r.client.Scan(ctx, 0, tenant+":"+kind+":*", 1000).Iterator()
		for key := range keys.Vals(ctx) {
			_, item, _ := strings.Cut(key, ":")
			if !yield(strings.TrimPrefix(item, kind+":"), nil) {
				return
			}
		}
		if err := keys.Err(); err != nil {
			yield("", clientError(err))
		}
	}
}

// clientError converts an error reply to the error of the Go client with the same meaning.
func clientError(err error) error {
	reply, ok := errors.AsType[redis.Error](err)
	if !ok {
		return err
	}
	word, text, _ := strings.Cut(reply.Error(), " ")
	code, sentinel := connect.CodeInvalidArgument, client.ErrInvalid
	switch {
	case errors.Is(err, redis.Nil):
		code, sentinel = connect.CodeNotFound, client.ErrNotFound
	case word == "NOAUTH", word == "WRONGPASS", word == "NOPERM":
		code, sentinel = connect.CodePermissionDenied, client.ErrDenied
	case word == "THROTTLED":
		code, sentinel = connect.CodeResourceExhausted, client.ErrLimit
	case word == "TRYAGAIN":
		return connect.NewWireError(connect.CodeUnavailable, errors.New(text))
	}
	return fmt.Errorf("%w: %w", sentinel, connect.NewWireError(code, errors.New(text)))
}
