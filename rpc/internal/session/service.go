package session

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// MaxRequestBytes limits a request, and maxItems its reads and its releases.
	MaxRequestBytes, maxItems = 1 << 20, 1000
	// maxLease ends the copies of a revoked token in time, even if the client hears nothing of it.
	maxLease = 2 * time.Second
)

// Config configures a [Service]. All fields but Registerer are required.
type Config struct {
	Requests   *request.Middleware
	Dispatcher *dispatch.Dispatcher
	Decider    Decider
	Feeds      *feed.Hub
	// Settings and Draining are called for each pong.
	Settings func() decision.Settings
	Draining func() bool
	// Scale returns the part of a limit that the node has memory for.
	Scale      func(limit int64) int64
	Registerer prometheus.Registerer
}

// Service implements SessionService.
type Service struct {
	cfg                                Config
	unbegun, unsent, waiting, followed budget
	turns                              turns

	reads                                 *request.Method
	questions                             questionMethods
	open                                  prometheus.Gauge
	entryDrops, replacements, tenantDrops prometheus.Counter
	inputs, renewals                      prometheus.Counter
}

// budget counts how much of a resource all sessions use.
type budget struct {
	atomic.Int64

	limit int64
	scale func(int64) int64
}

// allows reports whether a session that has own may take more. It may have eight times as much as
// is free, so the sessions with the most are refused first.
func (b *budget) allows(own int) bool { return int64(own) < 8*(b.scale(b.limit)-b.Load()) }

// New returns the service of a node.
func New(cfg Config) *Service {
	metrics := promauto.With(cfg.Registerer)
	drops := metrics.NewCounterVec(prometheus.CounterOpts{
		Name: "tenantry_session_drops_total",
		Help: "Drops for the near caches of client libraries, by type: entry, replacement, or tenant.",
	}, []string{"type"})
	offers := metrics.NewCounterVec(prometheus.CounterOpts{
		Name: "tenantry_session_offers_total",
		Help: "Messages that save client libraries reads, by type: inputs of a small tenant, or renewal.",
	}, []string{"type"})
	return &Service{
		cfg:       cfg,
		turns:     turns{places: make(chan struct{}, runtime.GOMAXPROCS(0))},
		unbegun:   budget{limit: maxAllBacklog, scale: cfg.Scale},
		unsent:    budget{limit: maxAllUnsent, scale: cfg.Scale},
		waiting:   budget{limit: maxAllWaiting, scale: cfg.Scale},
		followed:  budget{limit: maxAllFollowed, scale: cfg.Scale},
		reads:     cfg.Requests.Method(tenantryv1connect.SessionServiceName + "/Read"),
		questions: newQuestionMethods(cfg.Requests),
		open: metrics.NewGauge(prometheus.GaugeOpts{
			Name: "tenantry_sessions", Help: "Open sessions of client libraries.",
		}),
		entryDrops: drops.WithLabelValues("entry"), tenantDrops: drops.WithLabelValues("tenant"),
		replacements: drops.WithLabelValues("replacement"),
		inputs:       offers.WithLabelValues("inputs"), renewals: offers.WithLabelValues("renewal"),
	}
}

// Session serves a client until it leaves, it loses its permission, or the server stops.
func (s *Service) Session(ctx context.Context,
	stream *connect.BidiStream[tenantryv1.SessionRequest, tenantryv1.SessionResponse]) error {
	if _, err := request.AuthorizeScope(ctx, auth.ScopeRead); err != nil {
		return err
	}
	s.open.Inc()
	defer s.open.Dec()
	defer s.cfg.Feeds.Use()()
	return request.Stream[*tenantryv1.SessionResponse]{
		Produce: func(ctx context.Context, send func(*tenantryv1.SessionResponse) error) error {
			one := &session{
				Service: s, out: newOutbox(&s.unsent), tenants: make(map[string]*follower),
				backlog:     newBacklog(&s.unbegun),
				waiters:     waiters{all: &s.waiting, byTenant: make(map[string]int)},
				definitions: s.cfg.Dispatcher.Definitions(), options: s.cfg.Settings().Options,
			}
			return one.run(ctx, stream.Receive, send)
		},
	}.Run(ctx, s.cfg.Requests, stream.RequestHeader(), stream.Send)
}

// session is the stream of one client.
type session struct {
	*Service

	backlog *backlog
	out     *outbox
	waiters waiters
	running sync.WaitGroup
	// definitions hold for all values and settings of the session.
	definitions   definition.Set
	options       decision.Options
	rules         atomic.Uint32 // of the client
	takesRenewals atomic.Bool

	// The hub's lock guards the rest.
	tenants map[string]*follower
	swept   time.Time
	debited time.Time
	ponged  time.Time // the client counts inputs and renewals from the ping before it
}

// run sends events until the session ends. The receiver cleans up, because a send may hang.
func (s *session) run(ctx context.Context, receive func() (*tenantryv1.SessionRequest, error),
	send func(*tenantryv1.SessionResponse) error) error {
	defer s.running.Wait()
	ctx, end := context.WithCancelCause(request.WithoutTrace(ctx))
	defer end(nil)
	s.running.Go(func() {
		var worker sync.WaitGroup
		worker.Go(func() { end(s.work(ctx)) })
		end(request.ReceiveAll(ctx, receive, func(req *tenantryv1.SessionRequest) error {
			return s.handle(ctx, req)
		}))
		worker.Wait()
		s.backlog.clear()
		s.releaseAll()
		s.out.close()
	})
	end(s.out.run(ctx, func(res *tenantryv1.SessionResponse) error {
		// After a reload, a library would decide from new values with old settings, or the reverse.
		if !s.definitions.Equal(s.cfg.Dispatcher.Definitions()) {
			return request.ErrStreamEnds
		}
		return send(res)
	}))
	return context.Cause(ctx)
}

// handle answers a ping at once, and leaves the reads to [session.work].
func (s *session) handle(ctx context.Context, req *tenantryv1.SessionRequest) error {
	if len(req.GetReads()) > maxItems || len(req.GetRelease()) > maxItems {
		return request.LimitExceeded("1000 reads or releases in a request; split it")
	}
	s.rules.Store(req.GetRules())
	s.takesRenewals.Store(req.GetRenewals())
	for _, tenant := range req.GetRelease() {
		s.release(s.cfg.Requests.Names.Tenant(tenant))
	}
	if req.GetPing() != 0 {
		s.pong(req.GetPing())
		s.out.flush()
	}
	s.backlog.add(req.GetReads(), time.Now())
	if err := s.backlog.awaitRoom(ctx); err != nil {
		return err
	}
	return s.out.awaitRoom(ctx)
}

// misleads reports whether the client must not decide from a value, because its rules are older.
func (s *session) misleads(kind string, value []byte) bool {
	return s.options.Misleads(s.rules.Load(), kind, value)
}

func (s *session) pong(ping uint64) {
	settings := s.cfg.Settings()
	m := &tenantryv1.SessionPong{
		Ping: ping, Rules: decision.SessionRules, ActiveStatuses: settings.Active,
		Draining: s.cfg.Draining(), ConfirmNo: settings.ConfirmNo,
		TakesQuestions: true, Unproven: s.cfg.Dispatcher.LacksCommitProof(),
	}
	if s.cfg.Dispatcher.KeepsNothing() {
		m.Rules = 0 // no library has these rules, so the node makes and logs each decision
	}
	if o := settings.Options; o != (decision.Options{}) {
		m.Options = &tenantryv1.DecisionOptions{
			Payer: tenantryv1.DecisionOptions_Payer(o.Payer), FreeUnpriced: o.FreeUnpriced, Plan: o.Plan,
			Exceptions: o.Exceptions, Unlimited: o.Unlimited,
		}
	}
	m.Node, m.Epoch = s.cfg.Dispatcher.AnsweredBy(nil)
	s.cfg.Feeds.Lock()
	defer s.cfg.Feeds.Unlock()
	s.releaseExpired()
	s.ponged = time.Now()
	m.LeaseMs = uint32(min(s.cfg.Feeds.Lease(), maxLease).Milliseconds())
	s.out.add(&tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Pong{Pong: m}}, nil)
}
