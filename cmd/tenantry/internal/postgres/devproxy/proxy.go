package devproxy

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

const (
	// greetingTimeout limits each step before a login. Then the server's own limits apply.
	greetingTimeout = 30 * time.Second
	// maxGreeting is the server's limit for the first packet.
	maxGreeting = 10_000
	// acceptPause follows an error such as "too many open files".
	acceptPause = 100 * time.Millisecond
)

// These codes stand where a login has the version of the protocol.
const (
	cancelCode = 80877102
	tlsCode    = 80877103
	gssCode    = 80877104
)

// Proxy leads an application's connections to the server of the node's database.
type Proxy struct {
	// OnOtherDatabase reports that tests write rows to another database than the node reads. It is
	// called once for each of the first 16 such databases, and must not block. It may be nil. Set it
	// before [Proxy.Run].
	OnOtherDatabase func(written, read string)

	listener net.Listener
	database postgres.Settings
	name     string   // of the node's database
	settings []string // the names of those that a visit takes along
	// reading has a value during a read. One read may hold two turns, so two could deadlock.
	reading chan struct{}

	mu       sync.Mutex
	sessions []*session
	reported map[string]bool // the other databases, by name
}

// Listen binds an address, so that it fails at once if the port is in use. [Proxy.Run] releases it.
func Listen(ctx context.Context, address string, database postgres.Settings) (*Proxy, error) {
	cfg, err := database.Parse()
	if err != nil {
		return nil, err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("%w; choose a free port", err)
	}
	p := &Proxy{
		listener: listener, database: database, name: cmp.Or(cfg.Database, cfg.User),
		settings: settingNames(&cfg.Config), reading: make(chan struct{}, 1),
		reported: make(map[string]bool),
	}
	if p.leadsToItself(ctx, cfg) {
		_ = listener.Close()
		return nil, errors.New("the node's database has the same address; give the node the port of " +
			"PostgreSQL, and only the tests the port of the proxy")
	}
	return p, nil
}

// leadsToItself finds a DATABASE_URL or PGPORT that was meant only for the tests.
func (p *Proxy) leadsToItself(ctx context.Context, cfg *pgx.ConnConfig) bool {
	own := netip.MustParseAddrPort(p.Addr())
	for _, host := range postgres.Attempts(cfg) {
		if host.Port != own.Port() {
			continue
		}
		found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host.Host)
		for _, ip := range found {
			if ip.Unmap() == own.Addr() || ip.Unmap().IsUnspecified() {
				return true
			}
		}
	}
	return false
}

// Addr returns the address, with the port that the system has chosen for 0.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Run relays connections until ctx ends, and then closes them.
func (p *Proxy) Run(ctx context.Context) {
	context.AfterFunc(ctx, func() { _ = p.listener.Close() })
	var running sync.WaitGroup
	defer running.Wait()
	for {
		app, err := p.listener.Accept()
		if err == nil {
			running.Go(func() { p.serve(ctx, app) })
			continue
		}
		select {
		case <-time.After(acceptPause):
		case <-ctx.Done():
			return
		}
	}
}

func (p *Proxy) serve(ctx context.Context, app net.Conn) {
	defer app.Close()
	stopApp := context.AfterFunc(ctx, func() { _ = app.Close() })
	defer stopApp()
	_ = app.SetDeadline(time.Now().Add(greetingTimeout))
	first, err := readGreeting(app)
	if err != nil {
		return
	}
	_ = app.SetDeadline(time.Time{})

	server, err := p.dial(ctx)
	if err != nil {
		_, _ = app.Write(encode(nil, &pgproto3.ErrorResponse{
			Severity: "FATAL", Code: "08001",
			Message: "tenantry dev cannot reach PostgreSQL: " + err.Error() +
				"; start the server, or correct the node's --database",
		}))
		return
	}
	defer server.Close()
	stopServer := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stopServer()
	if first.code() == cancelCode {
		p.cancel(server, first)
		return
	}
	if _, err := server.Write(first); err != nil {
		return
	}

	s := newSession(first, app, server)
	p.mu.Lock()
	p.sessions = append(p.sessions, s)
	p.mu.Unlock()
	s.run(p.noteWrite)
	p.mu.Lock()
	p.sessions = slices.DeleteFunc(p.sessions, func(other *session) bool { return other == s })
	p.mu.Unlock()
}

// cancel passes a request to cancel on. The server closes the connection once it has acted.
func (p *Proxy) cancel(server net.Conn, request greeting) {
	for _, s := range p.allSessions() {
		if s.hasKey(request.body()) {
			s.quiet.Lock()
			defer s.quiet.Unlock()
			break
		}
	}
	_ = server.SetDeadline(time.Now().Add(greetingTimeout))
	if _, err := server.Write(request); err == nil {
		_, _ = io.Copy(io.Discard, server)
	}
}

func (p *Proxy) allSessions() []*session {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.sessions)
}

// greeting is the first packet of a connection: its length, a code, and a body. The proxy passes it
// on as it is, so that the application and the server can agree on a newer protocol.
type greeting []byte

func (g greeting) code() uint32 { return binary.BigEndian.Uint32(g[4:]) }

func (g greeting) body() []byte { return g[8:] }

// login returns the user and the database of a login.
func (g greeting) login() (user, database string) {
	parameters := make(map[string]string)
	fields := strings.Split(string(g.body()), "\x00")
	for i := 0; i+1 < len(fields); i += 2 {
		parameters[fields[i]] = fields[i+1]
	}
	return parameters["user"], cmp.Or(parameters["database"], parameters["user"])
}

// readGreeting declines encryption, and returns the login or the request to cancel.
func readGreeting(app io.ReadWriter) (greeting, error) {
	for {
		var start [8]byte
		if _, err := io.ReadFull(app, start[:]); err != nil {
			return nil, err
		}
		length := binary.BigEndian.Uint32(start[:])
		if length < 8 || length > maxGreeting {
			return nil, errNotPostgres
		}
		g := make(greeting, length)
		copy(g, start[:])
		if _, err := io.ReadFull(app, g.body()); err != nil {
			return nil, err
		}
		if g.code() != tlsCode && g.code() != gssCode {
			return g, nil
		}
		if _, err := app.Write([]byte{'N'}); err != nil {
			return nil, err
		}
	}
}
