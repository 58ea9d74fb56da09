package postgres

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgxpool"
)

// fakeServer accepts connections in memory, and answers their pings.
type fakeServer struct {
	*testing.T
	pool  *Pool
	setUp time.Duration // of a connection

	// The server answers BEGIN after beginTakes, and ends each read by its timeout after readTakes.
	beginTakes, readTakes time.Duration

	limit, open, attempts atomic.Int32
	// lookup returns the error of DNS. Nil: each lookup succeeds.
	lookup atomic.Pointer[func(context.Context) error]
}

// withFakeServer runs a test with a pool of eight connections.
func withFakeServer(t *testing.T, test func(*fakeServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{T: t}
		s.limit.Store(100)
		cfg, err := pgxpool.ParseConfig("postgres://node@db/app?sslmode=disable")
		if err != nil {
			t.Fatal(err)
		}
		cfg.ConnConfig.LookupFunc = s.lookUp
		cfg.ConnConfig.DialFunc = func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go s.serve(server, s.setUp)
			return client, nil
		}
		s.pool, err = newPool(cfg, Settings{Connections: 8})
		if err != nil {
			t.Fatal(err)
		}
		defer s.pool.Close()
		test(s)
	})
}

func (s *fakeServer) lookUp(ctx context.Context, _ string) ([]string, error) {
	if lookup := s.lookup.Load(); lookup != nil {
		if err := (*lookup)(ctx); err != nil {
			return nil, err
		}
	}
	return []string{"127.0.0.1"}, nil
}

func (s *fakeServer) serve(conn net.Conn, setUp time.Duration) {
	defer conn.Close()
	backend := pgproto3.NewBackend(conn, conn)
	first, _ := backend.ReceiveStartupMessage()
	if _, isCancel := first.(*pgproto3.CancelRequest); isCancel {
		return
	}
	s.attempts.Add(1)
	s.pause(setUp)
	open := s.open.Add(1)
	if open > s.limit.Load() {
		s.open.Add(-1)
		backend.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "53300", Message: "too many"})
		_ = backend.Flush()
		return
	}
	defer s.open.Add(-1)
	backend.Send(new(pgproto3.AuthenticationOk))
	backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
	for backend.Flush() == nil {
		message, _ := backend.Receive()
		switch message.(type) {
		case nil, *pgproto3.Terminate:
			return
		case *pgproto3.Query: // a ping or a rollback
			backend.Send(new(pgproto3.EmptyQueryResponse))
			backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		case *pgproto3.Flush:
			s.pause(s.beginTakes)
			backend.Send(new(pgproto3.ParseComplete))
			backend.Send(new(pgproto3.BindComplete))
			backend.Send(new(pgproto3.NoData))
			backend.Send(&pgproto3.CommandComplete{CommandTag: []byte("BEGIN")})
		case *pgproto3.Sync:
			s.pause(s.readTakes)
			backend.Send(&pgproto3.ErrorResponse{Severity: "ERROR", Code: queryCanceled})
			backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'E'})
		}
	}
}

func (s *fakeServer) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-s.Context().Done():
	}
}

// read holds a connection for some time. It waits for one as long as a node does.
func (s *fakeServer) read(takes time.Duration) error {
	ctx, cancel := context.WithTimeout(s.Context(), 2*time.Second)
	defer cancel()
	_, giveBack, err := s.pool.Borrow(ctx)
	if err != nil {
		return err
	}
	defer giveBack()
	time.Sleep(takes)
	return nil
}

// readAtOnce lets each caller make some reads of 5 ms in a row. None may fail.
func (s *fakeServer) readAtOnce(callers, reads int) {
	var running sync.WaitGroup
	for range callers {
		running.Go(func() {
			for range reads {
				err := s.read(5 * time.Millisecond)
				if err != nil {
					s.Errorf("a read fails: %v", err)
					return
				}
			}
		})
	}
	running.Wait()
}

func (s *fakeServer) expectOpen(when string, want int32) {
	s.Helper()
	synctest.Wait()
	if got := s.open.Load(); got != want {
		s.Errorf("%s: %d connections, want %d", when, got, want)
	}
}

func TestPoolReturnsConnections(t *testing.T) {
	for name, second := range map[string]func(*fakeServer){
		"no reads":           func(*fakeServer) {},
		"single reads":       func(s *fakeServer) { s.readAtOnce(1, 10) },
		"many reads at once": func(s *fakeServer) { s.readAtOnce(8, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			withFakeServer(t, func(s *fakeServer) {
				s.readAtOnce(8, 200)
				s.expectOpen("after a burst", 8)
				for end := time.Now().Add(2 * sparePeriod); time.Now().Before(end); {
					second(s)
					time.Sleep(time.Second)
				}
				s.expectOpen("after two periods", KeptConnections)
				second(s)
				if got := s.attempts.Load(); got != 8 {
					s.Errorf("the pool has connected %d times, want 8", got)
				}
			})
		})
	}
}

func TestBusyPoolKeepsConnections(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		var running sync.WaitGroup
		for range 20 {
			running.Go(func() {
				for range 300 {
					_ = s.read(100 * time.Millisecond)
				}
			})
		}
		running.Wait()
		if got := s.attempts.Load(); got != 8 {
			s.Errorf("the pool has connected %d times, want 8", got)
		}
	})
}

func TestSlowReadsHoldUpNoOthers(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		var running sync.WaitGroup
		defer running.Wait()
		for range KeptConnections {
			running.Go(func() { _ = s.read(time.Minute) })
		}
		synctest.Wait()
		start := time.Now()
		err := s.read(0)
		if took := time.Since(start); err != nil || took != queuePatience {
			s.Errorf("got %v after %v, want a connection after %v", err, took, queuePatience)
		}
		for range 30 {
			time.Sleep(time.Second)
			s.readAtOnce(1, 1)
		}
		if got := s.attempts.Load(); got != KeptConnections+1 {
			s.Errorf("the pool has connected %d times, want one spare that stays", got)
		}
	})
}

func TestReadsDoNotWaitForSlowSetUp(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		s.readAtOnce(KeptConnections, 1)
		s.setUp = time.Minute
		start := time.Now()
		s.readAtOnce(8, 100)
		if took := time.Since(start); took > 3*time.Second {
			s.Errorf("the reads take %v, want about 2 s", took)
		}
	})
}

func TestPoolAtFullServer(t *testing.T) {
	for _, limit := range []int32{1, 2, 3} {
		withFakeServer(t, func(s *fakeServer) {
			s.limit.Store(limit)
			s.readAtOnce(1, 1)
			start := time.Now()
			s.readAtOnce(8, 100)
			s.expectOpen("at the limit", limit)
			most := 8 * (1 + int32(time.Since(start)/refusalPause))
			if got := s.attempts.Load(); got > most {
				s.Errorf("the pool has tried %d connections, want at most %d", got, most)
			}

			s.limit.Store(100)
			s.readAtOnce(8, 400)
			s.expectOpen("without the limit", 8)
		})
	}
}

func TestPoolNamesFullServer(t *testing.T) {
	for _, limit := range []int{0, 1, 3} {
		withFakeServer(t, func(s *fakeServer) {
			s.limit.Store(int32(limit))
			for range limit {
				_, giveBack, err := s.pool.Borrow(s.Context())
				if err != nil {
					s.Fatal(err)
				}
				defer giveBack()
			}
			err := Explain(s.read(0))
			if err == nil || !strings.Contains(err.Error(), "allow more connections") {
				s.Errorf("with a limit of %d, got %v", limit, err)
			}
		})
	}
}

func TestResetReachesSpares(t *testing.T) {
	withFakeServer(t, func(s *fakeServer) {
		s.readAtOnce(8, 100)
		s.pool.Reset()
		s.expectOpen("after a reset", 0)
		s.readAtOnce(8, 100)
	})
}
