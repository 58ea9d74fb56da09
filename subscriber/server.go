package subscriber

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file decides whether a server is the bus, so that it delivers the events of publishers.

// serverState describes a server, according to its reply to a beat.
type serverState struct {
	// refused is the error of a server that does not permit the whole check. The operator has chosen
	// that, so the proofs count, but the node shows it.
	refused error
	// published is false if the server does not permit beats (NOPERM).
	published bool
	// replicated is [ConnStatus.Replicated].
	replicated bool
	// silence is the longest time for which a replica may have heard nothing from its master.
	silence time.Duration
	// unordered is [ConnStatus.Unordered].
	unordered bool
	// provesUntil limits the time that the beat proves, unless it is zero.
	provesUntil time.Time
}

// weaken keeps the first reason why the proofs are weak.
func (s *serverState) weaken(reason error) {
	if s.refused == nil {
		s.refused = reason
	}
}

// setPublished takes the result of publishing a beat. It returns an error if the attachment must
// end.
func (s *serverState) setPublished(err error) error {
	switch {
	case redis.IsPermissionError(err):
		s.refused = fmt.Errorf("the server does not permit heartbeats: %w", err)
	case err != nil:
		return fmt.Errorf("publish a heartbeat: %w", err)
	default:
		s.published = true
	}
	return nil
}

// ErrWrongServer means that the server is a sentinel or a replica. Such a server may miss events of
// publishers, and nodes may miss the events that it accepts.
var ErrWrongServer = errors.New("not the bus")

// beatCause returns the cause of the doubt after a failed beat.
func beatCause(err error) Cause {
	switch {
	case errors.Is(err, ErrWrongServer):
		return CauseRole
	case isRefusal(err), isTimeout(err):
		return CauseBeat
	}
	return CauseConnection
}

// redisLink is the [link] to a Redis server. It has two connections, because a subscribed one
// cannot publish.
type redisLink struct {
	*redisPubSub

	beats *redisConn
	// role is the role that the first connection has found, or empty.
	role string
	// history is the ID of the replicated stream, or empty.
	history string
}

// dialServer connects an attachment. The second connection goes to the address that the first one
// has reached, not to another one that the host name may have.
func dialServer(ctx context.Context, c Config, addr string) (*redisLink, error) {
	l := new(redisLink)
	findRole := func(ctx context.Context, conn *redis.Conn) (err error) {
		l.role, err = l.checkRole(conn.Do(ctx, "HELLO", "2"))
		return ignoreRefusal(err)
	}
	var err error
	if l.redisPubSub, err = dialPubSub(ctx, c, addr, findRole); err != nil {
		return nil, err
	}
	if l.beats, err = dialConn(ctx, c, addr, l.socket.RemoteAddr().String(), nil); err != nil {
		_ = l.redisPubSub.Close()
		return nil, err
	}
	return l, nil
}

// Beat implements [link].
func (l *redisLink) Beat(ctx context.Context, b beat) (serverState, error) {
	state, last, err := l.check(ctx, b.commands()...)
	if err == nil {
		err = state.setPublished(last.Err())
	}
	return state, err
}

// check asks the server what it is, and returns [ErrWrongServer] if it is not the bus. It sends
// more commands in the same round trip, and returns the last reply.
func (l *redisLink) check(ctx context.Context,
	more ...args) (state serverState, last *redis.Cmd, err error) {
	commands := []args{hello()}
	if l.cfg.AllowReplica {
		commands = append(commands, args{"INFO", "replication"})
	}
	replies, err := l.beats.ask(ctx, append(commands, more...)...)
	if err != nil {
		return state, nil, fmt.Errorf("%s does not answer: %w", l.addr, err)
	}
	role, err := l.checkRole(replies[0])
	switch {
	case ignoreRefusal(err) != nil:
		return state, nil, err
	case err != nil:
		state.refused = fmt.Errorf("the server does not tell its role: %w", err)
	case l.role != "" && l.role != role:
		return state, nil, fmt.Errorf("%w: %v changed its role, or stands for several servers",
			ErrWrongServer, l.socket.RemoteAddr())
	}
	state.replicated = role != "" && role != roleMaster
	if l.cfg.AllowReplica {
		if err := l.checkReplication(&state, role, replies[1]); err != nil {
			return state, nil, err
		}
	}
	return state, replies[len(replies)-1], nil
}

// The roles of servers that can be the bus.
const (
	roleMaster  = "master"
	roleCluster = "cluster"
	roleReplica = "replica"
)

// checkRole returns the role in the reply to HELLO. It returns the error of a server that refuses
// HELLO, and [ErrWrongServer] if the role excludes the server.
func (r *redisConn) checkRole(hello *redis.Cmd) (string, error) {
	mode, role, err := readHello(hello)
	if err != nil {
		return "", err
	}
	address := r.socket.RemoteAddr()
	switch {
	case mode == "cluster": // its replicas get all events too
		return roleCluster, nil
	case role == roleMaster:
		return roleMaster, nil
	case mode == "sentinel":
		return "", fmt.Errorf("%w: %v is a sentinel; connect to the master, or set redis.mode to "+
			"sentinel", ErrWrongServer, address)
	case role == "":
		return "", fmt.Errorf("%w: %v does not say that it is a master", ErrWrongServer, address)
	case !r.cfg.AllowReplica:
		return "", fmt.Errorf("%w: %v is a replica; connect to its master, or allow it (redis.replica)",
			ErrWrongServer, address)
	}
	return roleReplica, nil
}

// readHello returns two members of the reply to HELLO. A sentinel has no role.
func readHello(hello *redis.Cmd) (mode, role string, err error) {
	return field[string](hello.Val(), "mode"), field[string](hello.Val(), "role"), hello.Err()
}

// checkPublishing returns [ErrWrongServer] if the server does not pass events to all nodes. A
// replica acknowledges them, but only its own subscribers get them. Each server of a cluster passes
// them to all others. A server that refuses HELLO counts as a master.
func checkPublishing(addr string, hello *redis.Cmd) error {
	mode, role, _ := readHello(hello)
	switch {
	case mode == "sentinel":
		return fmt.Errorf("%w: %s is a sentinel; publish at the master, or set redis.mode to sentinel",
			ErrWrongServer, addr)
	case role == "", role == roleMaster, mode == "cluster":
		return nil
	}
	return fmt.Errorf("%w: %s is a replica; publish at its master", ErrWrongServer, addr)
}

// openListener connects to a server that gets the events of all publishers: a master, or a replica
// that hears from its master.
func openListener(ctx context.Context, c Config, addr string) (*redisPubSub, error) {
	c.AllowReplica = true
	l := new(redisLink)
	var err error
	l.redisPubSub, err = dialPubSub(ctx, c, addr, func(ctx context.Context, conn *redis.Conn) error {
		role, err := l.checkRole(conn.Do(ctx, "HELLO", "2"))
		if err != nil || role != roleReplica {
			return ignoreRefusal(err)
		}
		return l.checkReplication(new(serverState), role, conn.Do(ctx, "INFO", "replication"))
	})
	return l.redisPubSub, err
}

// checkReplication completes the state with the reply to INFO replication. It returns
// [ErrWrongServer] if a replica has lost its master.
func (l *redisLink) checkReplication(state *serverState, role string, info *redis.Cmd) error {
	text, err := info.Text()
	if err != nil && role != roleReplica {
		return nil // it is not needed
	}
	if err != nil {
		return fmt.Errorf("%w: %v is a replica, and INFO replication fails: %w", ErrWrongServer,
			l.socket.RemoteAddr(), err)
	}
	fields := make(map[string]string)
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	if id := fields["master_replid"]; l.history != "" && l.history != id {
		return fmt.Errorf("%w: %v replicates another master", ErrWrongServer, l.socket.RemoteAddr())
	}
	l.history = fields["master_replid"]
	if role != roleReplica {
		return nil
	}
	seconds, err := strconv.Atoi(fields["master_last_io_seconds_ago"])
	if err != nil || seconds < 0 || fields["master_link_status"] != "up" {
		return fmt.Errorf("%w: the replica %v has lost its master", ErrWrongServer,
			l.socket.RemoteAddr())
	}
	// Redis counts the seconds that have begun since, so the true time is up to a second longer.
	state.silence = time.Duration(seconds+1) * time.Second
	return nil
}

// Close closes both connections.
func (l *redisLink) Close() error {
	_ = l.beats.Close()
	return l.redisPubSub.Close()
}
