package subscriber

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// connOptions returns the options of every connection.
func connOptions(c Config) *redis.Options {
	return &redis.Options{
		Protocol:                   2, // RESP3 mixes push notifications into the replies
		CredentialsProviderContext: c.credentials,
		MaxRetries:                 -1, // an error is a sign of loss, and must not be hidden
		DialerRetries:              1,
		DialTimeout:                c.ProofTTL,
		ReadTimeout:                c.ProofTTL,
		WriteTimeout:               c.ProofTTL,
		ContextTimeoutEnabled:      true,
		DisableIdentity:            true,
		PoolSize:                   4,
		PipelinePoolSize:           -1,
		MaintNotificationsConfig:   &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// redisConn is a client that has one connection and cannot replace it.
//
// No field or method of an exported type may lead to it. Otherwise each package that uses that type
// compiles 3,000 wrappers for the generic fields of go-redis, which takes seconds.
type redisConn struct {
	cfg    Config
	addr   string // see splitAddress
	socket net.Conn
	dialed atomic.Bool
	client *redis.Client
	// timeout limits each step of ask. It is ProofTTL, unless the caller shortens it.
	timeout time.Duration
	// answered is set once ask has had a reply.
	answered bool
}

// namedAddress returns the address of a server that is dialed at ip:port, and has a name for TLS.
func namedAddress(ipPort, name string) string { return ipPort + " (" + name + ")" }

// splitAddress returns where to dial, and the name for TLS. addr is host:port or a [namedAddress].
func splitAddress(addr string) (hostPort, name string) {
	if hostPort, name, ok := strings.Cut(addr, " ("); ok {
		return hostPort, strings.TrimSuffix(name, ")")
	}
	name, _, _ = net.SplitHostPort(addr)
	return addr, name
}

// dialConn connects to target, which is addr or one of its IP addresses. The handshake (TLS, AUTH)
// follows with the first command, and then onConnect, unless it is nil.
func dialConn(ctx context.Context, c Config, addr, target string,
	onConnect func(context.Context, *redis.Conn) error) (*redisConn, error) {
	target, _ = splitAddress(target)
	socket, err := c.dial(ctx, target)
	if err != nil {
		return nil, err
	}
	r := &redisConn{cfg: c, addr: addr, socket: socket, timeout: c.ProofTTL}
	opt := connOptions(c)
	opt.Addr, opt.Dialer, opt.OnConnect = target, r.dialOnce, onConnect
	r.client = redis.NewClient(opt)
	return r, nil
}

var errNoReconnect = errors.New("the connection has ended")

// dialOnce is the client's dialer. It returns the socket the first time and then always fails.
// Without it, go-redis would reconnect and subscribe again inside Receive, and nobody would notice
// the gap.
func (r *redisConn) dialOnce(ctx context.Context, _, _ string) (net.Conn, error) {
	if r.dialed.Swap(true) {
		return nil, errNoReconnect
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	return r.cfg.secure(ctx, r.socket, r.addr)
}

// Close closes the socket first, which ends all calls that wait for the server.
func (r *redisConn) Close() error {
	r.dialed.Store(true)
	err := r.socket.Close()
	_ = r.client.Close()
	return err
}

// discardOnClose says whether closing the socket discards the data that has not arrived yet.
func (r *redisConn) discardOnClose(discard bool) {
	socket, ok := r.socket.(*net.TCPConn)
	switch {
	case !ok:
	case discard:
		_ = socket.SetLinger(0)
	default:
		_ = socket.SetLinger(-1)
	}
}

// args is a command with its arguments.
type args []any

func hello() args { return args{"HELLO", "2"} }

// ask sends commands in one round trip. The replies have the errors of the server. After any other
// error, such as the end of ctx, the connection is unusable.
func (r *redisConn) ask(ctx context.Context, commands ...args) ([]*redis.Cmd, error) {
	defer context.AfterFunc(ctx, func() { _ = r.socket.Close() })()
	client := r.client
	if r.timeout != r.cfg.ProofTTL {
		client = client.WithTimeout(r.timeout)
	}
	pipe := client.Pipeline()
	replies := make([]*redis.Cmd, len(commands))
	for i, command := range commands {
		replies[i] = pipe.Do(ctx, command...)
	}
	_, _ = pipe.Exec(ctx) // the replies have the errors
	for _, reply := range replies {
		if err := ignoreRefusal(reply.Err()); err != nil {
			if isTimeout(ctx.Err()) {
				err = os.ErrDeadlineExceeded
			}
			return nil, r.explainSilence(err)
		}
	}
	r.answered = true
	return replies, nil
}

// explainSilence adds a hint to the failure of a first command. A server with TLS hangs up on
// plaintext, and one without it takes a handshake for the start of a command.
func (r *redisConn) explainSilence(err error) error {
	switch {
	case r.answered:
	case r.cfg.TLS == nil && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return fmt.Errorf("%w; if %s needs TLS, write rediss:// or set redis.tls.enabled", err, r.addr)
	case r.cfg.TLS != nil && isTimeout(err) && !r.cfg.isStarved():
		return fmt.Errorf("%w; if %s has no TLS, write redis:// and unset redis.tls", err, r.addr)
	}
	return err
}

// field returns a value from a reply that has names and values in turn, or the zero value.
func field[T any](reply any, name string) (value T) {
	pairs, _ := reply.([]any)
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i] == name {
			value, _ = pairs[i+1].(T)
		}
	}
	return value
}

// isRefusal reports whether err is an error reply of the server.
func isRefusal(err error) bool {
	_, refused := errors.AsType[redis.Error](err)
	return refused
}

// ignoreRefusal returns nil if err is an error reply of the server.
func ignoreRefusal(err error) error {
	if isRefusal(err) {
		return nil
	}
	return err
}

func isTimeout(err error) bool {
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}
