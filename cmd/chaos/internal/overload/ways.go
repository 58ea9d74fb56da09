package overload

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
)

// Way is a type of client.
type Way struct {
	Name, What string
	// open does not connect yet. A dial ends after the timeout, also if it outlives its request.
	open func(b *Bed, node *testbed.Node, timeout time.Duration) caller
}

// caller asks one node. It is safe for concurrent use.
type caller interface {
	// decide returns nil for a yes or a no that is not stale.
	decide(ctx context.Context, q Question) error
	close()
}

// Ways returns all ways.
func Ways() []Way {
	return []Way{
		HTTP1(), Plain(), http2(1), http2(4), http2(32),
		{"grpc", "grpc-go with one connection", openGRPC},
		{"gateway", "forward auth over HTTP/1.1, as a proxy asks", openGateway},
		Redis(),
		{"sessions", "the Go library reads a user over its session, without a near cache", openSessions},
	}
}

var errStale = errors.New("the answer is stale")

func (q Question) request() *tenantryv1.AuthorizeRequest {
	return &tenantryv1.AuthorizeRequest{Tenant: q.Tenant, UserId: q.User, Operation: operation}
}

func checkFreshness(f *tenantryv1.Freshness) error {
	if f.GetState() == tenantryv1.Freshness_STALE {
		return errStale
	}
	return nil
}

// clientTLS returns the settings of a caller with some application protocols; nil in plaintext.
func (b *Bed) clientTLS(protocols ...string) *tls.Config {
	config := b.ClientTLS()
	if config != nil {
		config.ServerName = "127.0.0.1"
		config.NextProtos = protocols
		// Nodes choose the first anyway. By default, each dial would also compute a key for P-384.
		config.CurvePreferences = []tls.CurveID{tls.X25519MLKEM768, tls.X25519}
	}
	return config
}

// broken is a caller that could not be created.
type broken struct{ err error }

func (c broken) decide(context.Context, Question) error { return c.err }
func (broken) close()                                   {}

type grpcCaller struct {
	conn   *grpc.ClientConn
	header metadata.MD
}

func openGRPC(b *Bed, node *testbed.Node, _ time.Duration) caller {
	security := insecure.NewCredentials()
	header := metadata.MD{}
	if !b.Config.Plaintext {
		security = credentials.NewTLS(b.clientTLS())
		header.Set("authorization", "Bearer "+b.Secrets.Identity().Token)
	}
	u, err := url.Parse(node.URL)
	if err != nil {
		return broken{err}
	}
	conn, err := grpc.NewClient("passthrough:///"+u.Host, grpc.WithTransportCredentials(security),
		grpc.WithNoProxy())
	if err != nil {
		return broken{err}
	}
	return grpcCaller{conn, header}
}

func (c grpcCaller) decide(ctx context.Context, q Question) error {
	var res tenantryv1.AuthorizeResponse
	err := c.conn.Invoke(metadata.NewOutgoingContext(ctx, c.header),
		tenantryv1connect.EntitlementServiceAuthorizeProcedure, q.request(), &res)
	if err != nil {
		return err
	}
	return checkFreshness(res.GetFreshness())
}

func (c grpcCaller) close() { _ = c.conn.Close() }

// Redis is the way of the Redis protocol.
func Redis() Way { return Way{"redis", "go-redis with a pool of 5,000 connections", openRedis} }

type redisCaller struct{ client *redis.Client }

func openRedis(b *Bed, node *testbed.Node, timeout time.Duration) caller {
	const connections = 5000
	return redisCaller{redis.NewClient(&redis.Options{
		Addr: node.RESP, Password: b.Secrets.Identity().Token,
		Dialer:   b.sockets.dialer(b.clientTLS(), timeout),
		PoolSize: connections, MaxConcurrentDials: connections,
		PoolTimeout: timeout / 10,         // or a request gets a connection just before it gives up
		MaxRetries:  -1, DialerRetries: 1, // the load has a fixed rate
		DialTimeout: timeout, ContextTimeoutEnabled: true,
		ReadBufferSize: 1 << 10, WriteBufferSize: 1 << 10,
	})}
}

func (c redisCaller) decide(ctx context.Context, q Question) error {
	reply, err := c.client.Do(ctx, "TENANTRY.AUTHORIZE", q.Tenant, operation, q.User).Result()
	if err != nil {
		return err
	}
	fields, ok := reply.(map[any]any)
	if !ok {
		return fmt.Errorf("the reply is %v, want a map", reply)
	}
	if fields["freshness"] == "stale" {
		return errStale
	}
	return nil
}

func (c redisCaller) close() { _ = c.client.Close() }

type sessionCaller struct{ client *client.Client }

func openSessions(b *Bed, node *testbed.Node, _ time.Duration) caller {
	c, err := client.New(client.Config{
		Nodes: []string{node.URL}, Sessions: true, TLS: b.ClientTLS(),
		Token: client.StaticToken(b.Secrets.Identity().Token), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return broken{err}
	}
	return sessionCaller{c}
}

// decide only reads the user. The library sends a decision as a call of its own, as over HTTP/2.
func (c sessionCaller) decide(ctx context.Context, q Question) error {
	entry, err := c.client.Get(ctx, q.Tenant, "user-status", q.User)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return err
	}
	return checkFreshness(entry.Freshness)
}

func (c sessionCaller) close() { c.client.Close() }
