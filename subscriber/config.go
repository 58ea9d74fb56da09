package subscriber

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tenantry/tenantry/cache/dns"
	"github.com/tenantry/tenantry/cache/usertext"
)

// Mode says how to find the servers of the bus.
type Mode string

// The modes.
const (
	// ModeStandalone has one address, which may lead to another master at any time. If the server
	// belongs to a cluster, the proofs cover as much of the cluster as the subscriber has access to.
	ModeStandalone Mode = "standalone"
	// ModeSentinel uses the master that a majority of the sentinels names.
	ModeSentinel Mode = "sentinel"
	// ModeCluster uses a Redis Cluster. The subscriber must reach all of its servers.
	ModeCluster Mode = "cluster"
)

// ShardedConnections is the default number of connections to a sharded bus. When a slot moves, all
// tenants of its connection are in doubt.
const ShardedConnections = 16

// Config configures the connections to the bus and how closely they are watched. Zero fields take
// their defaults.
type Config struct {
	// Addresses name the server, all sentinels, or some servers of the cluster.
	// [ModeStandalone] uses only the first. Each is host:port or a URL; see [Config.WithoutURLs].
	// The credentials in a URL replace the fields below. In [ModeSentinel] they are for sentinels.
	// Default: 127.0.0.1:6379.
	Addresses []string
	// Username and Password authenticate at the server. Without Username, it takes the default user.
	Username, Password string
	// PasswordFile replaces Password. It is read for each connection, so that a rotated secret needs
	// no restart. White space around the password and a byte order mark are removed.
	PasswordFile string
	// TLS, if set, applies to all connections. Default for ServerName: the host of each server.
	TLS *tls.Config
	// Namespace is the start of every channel: {namespace}:{tenant}:{topic}. It may contain ':'.
	// Default: crm.
	Namespace string
	// Source is the start of the source of every event that a [Publisher] announces. A random part
	// follows, which differs for each publisher. Source has 1 to 128 letters, digits, '.', '_', ':',
	// '/', or '-'. Default: publisher.
	Source string
	// AllowReplica accepts a replica as the bus while it hears from its master. By default, the server
	// must be a master.
	AllowReplica bool
	// Heartbeat is the interval of PINGs and beats. Default: 1 s.
	Heartbeat time.Duration
	// ProofTTL is the time within which a PING or beat must return. It also limits dialing and each
	// write. It is at least twice Heartbeat. Default: 3 s.
	ProofTTL time.Duration
	// DialInterval is the time between two new connections by which a [Subscriber] in [ModeStandalone]
	// checks where the address leads. A longer one delays the doubt after a switch by as much. Default
	// and minimum: Heartbeat.
	DialInterval time.Duration
	// Connections is the number of pub/sub connections, over which the tenants are spread. 1 to 64.
	// Default: 2, or [ShardedConnections].
	Connections int
	// MaxEventBytes is the maximum size of a message. Larger ones are refused. Default: 1 MiB.
	MaxEventBytes int
	// QueueEvents and QueueBytes limit the messages that each connection has received and not yet
	// handled. Messages beyond a limit are dropped, which raises a doubt. QueueBytes must be at least
	// MaxEventBytes + 64 KiB. Defaults: 65,536 and 32 MiB. By default, Redis disconnects a client that
	// is 32 MiB behind. A larger reply of the server ends the connection. On a sharded bus, which has
	// more connections, QueueBytes defaults to 4 MiB.
	QueueEvents, QueueBytes int

	// Mode defaults to [ModeStandalone].
	Mode Mode
	// MasterName is the name by which the sentinels know the master. [ModeSentinel] needs it.
	MasterName string
	// These are like Username, Password, and PasswordFile, for the sentinels.
	SentinelUsername, SentinelPassword, SentinelPasswordFile string
	// Sharded selects SPUBLISH and SSUBSCRIBE, on channels such as crm:{123}:roles. It needs
	// [ModeCluster] and Redis 7. Publishers and subscribers must agree on it.
	Sharded bool
	// Topics are the topics for [Listen] on a sharded bus, which has no patterns.
	Topics []string

	// Rows gets the messages on [RowsTopic] without decoding, in order with the calls of the
	// [Handler]. The tenant may be [RoundsTenant]. A node without a database leaves it nil.
	Rows func(tenant, message string)
	// Dial opens a connection. Its context ends after ProofTTL. Default: a [net.Dialer].
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// CPUWait returns how long the work of this process waits for a CPU. While that is long, the
	// server is not blamed for a timeout. It must not wait. Default: no wait.
	CPUWait func() time.Duration
	// Random decides the delay before another attempt. It must be safe for concurrent use. Default:
	// the global source of math/rand/v2.
	Random rand.Source
}

const (
	// maxConnections is the maximum number of connections.
	maxConnections = 64
	// maxCommandChannels limits the channels of a command. Redis serves nobody else in the meantime:
	// 100,000 channels take it 0.3 s.
	maxCommandChannels = 1000
	// replyWindow limits the subscription replies that an attachment waits for.
	replyWindow = 10 * maxCommandChannels
	// queueSlack is the room that QueueBytes needs beyond the largest event, for its channel name and
	// its item in the queue.
	queueSlack = 64 << 10
)

// withDefaults replaces zero fields with their defaults. The error lists all mistakes.
func (c Config) withDefaults() (Config, error) {
	if len(c.Addresses) == 0 {
		c.Addresses = []string{"127.0.0.1:6379"}
	}
	c, err := c.WithoutURLs()
	if err != nil {
		return c, err
	}
	if c.Sharded {
		setDefault(&c.Connections, ShardedConnections)
		setDefault(&c.QueueBytes, max(4<<20, c.MaxEventBytes+queueSlack))
	}
	setDefault(&c.Mode, ModeStandalone)
	setDefault(&c.Namespace, "crm")
	setDefault(&c.Source, "publisher")
	setDefault(&c.Heartbeat, time.Second)
	c.DialInterval = max(c.DialInterval, c.Heartbeat)
	setDefault(&c.ProofTTL, 3*time.Second)
	setDefault(&c.Connections, 2)
	setDefault(&c.MaxEventBytes, 1<<20)
	setDefault(&c.QueueEvents, 1<<16)
	setDefault(&c.QueueBytes, 32<<20)
	return c, c.check()
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Validate returns all mistakes, or nil.
func (c Config) Validate() error {
	_, err := c.withDefaults()
	return err
}

func (c Config) check() error {
	var errs []error
	refuse := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	refuse(c.Addresses[0] == "", "the first address is empty")
	refuse(c.Mode != ModeStandalone && c.Mode != ModeSentinel && c.Mode != ModeCluster,
		"mode %q: must be standalone, sentinel, or cluster", c.Mode)
	refuse((c.Mode == ModeSentinel) != (c.MasterName != ""),
		"master name %q: mode sentinel needs one, and other modes have none", c.MasterName)
	refuse(c.Sharded && c.Mode != ModeCluster, "a sharded bus needs mode cluster")
	refuse(c.Sharded && strings.ContainsAny(c.Namespace, "{}"),
		"namespace %q: must not have braces on a sharded bus", c.Namespace)
	refuse(!isPrintable(c.Namespace), "namespace %q: spaces, control characters or invalid UTF-8",
		c.Namespace)
	refuse(!isSource(c.Source),
		"source %.150q: must be 1 to 128 of letters, digits, '.', '_', ':', '/' and '-'", c.Source)
	refuse(c.Heartbeat < time.Millisecond, "heartbeat %v: must be at least 1ms", c.Heartbeat)
	refuse(c.ProofTTL < 2*c.Heartbeat, "proof TTL %v: must be at least twice the heartbeat (%v)",
		c.ProofTTL, c.Heartbeat)
	refuse(c.ProofTTL/1000 > c.Heartbeat, "proof TTL %v: must be at most 1,000 heartbeats (%v)",
		c.ProofTTL, c.Heartbeat)
	refuse(c.Connections < 1 || c.Connections > maxConnections, "connections %d: must be 1 to %d",
		c.Connections, maxConnections)
	refuse(c.MaxEventBytes < 1, "max event bytes %d: must be positive", c.MaxEventBytes)
	refuse(c.QueueEvents < 1, "queue events %d: must be positive", c.QueueEvents)
	refuse(c.QueueBytes < c.MaxEventBytes+queueSlack,
		"queue bytes %d: must be at least the max event bytes + 64 KiB", c.QueueBytes)
	return errors.Join(errs...)
}

// isPrintable reports whether s is valid UTF-8 without spaces and control characters.
func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool {
		return !unicode.IsPrint(r) || r == ' '
	})
}

// isSource reports whether s is valid as Source: it needs no escapes in JSON, and the random part
// fits.
func isSource(s string) bool { return s != "" && len(s) <= 128 && hasOnly(s, "._:/-") }

// IsTenant reports whether name can be a tenant: 1 to 64 letters, digits, '.', '_', or '-', but not
// "." or "..".
func IsTenant(name string) bool { return isName(name) }

// isName reports whether s can be a tenant or a topic.
func isName(s string) bool {
	return hasOnly(s, "._-") && s != "" && len(s) <= 64 && s != "." && s != ".."
}

// hasOnly reports whether s consists of ASCII letters, digits, and the characters in others.
func hasOnly(s, others string) bool {
	return !strings.ContainsFunc(s, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') &&
			!strings.ContainsRune(others, c)
	})
}

func (c Config) credentials(context.Context) (username, password string, err error) {
	if c.PasswordFile == "" {
		return c.Username, c.Password, nil
	}
	text, err := os.ReadFile(c.PasswordFile)
	if err != nil {
		return "", "", fmt.Errorf("read the password of the bus: %w", err)
	}
	return c.Username, strings.TrimSpace(string(usertext.UTF8(text))), nil
}

func (c Config) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.ProofTTL)
	defer cancel()
	if c.Dial == nil {
		return dns.Dial(ctx, "tcp", address)
	}
	return c.Dial(ctx, "tcp", address)
}

// isStarved reports whether this process alone can use up the time of a beat.
func (c Config) isStarved() bool { return c.CPUWait != nil && c.CPUWait() > c.patience()/2 }

// jitter makes half of a delay random, so that processes do not retry in step.
func (c Config) jitter(delay time.Duration) time.Duration {
	half := delay / 2
	if c.Random == nil {
		return half + rand.N(half)
	}
	return half + time.Duration(rand.New(c.Random).Int64N(int64(half)))
}
