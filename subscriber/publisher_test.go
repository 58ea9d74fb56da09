package subscriber

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// withPublisher runs test in a synctest bubble, with a publisher on a fake server.
func withPublisher(t *testing.T, test func(t *testing.T, p *Publisher, s *fakeServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p, err := NewPublisher(Config{Source: "wrapper"})
		if err != nil {
			t.Fatal(err)
		}
		s := &fakeServer{}
		p.sendBatch = s.receive
		test(t, p, s)
		synctest.Wait()
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		if len(p.slots) != 0 || len(p.queue) != 0 {
			t.Errorf("%d slots taken and %d events queued after Close", len(p.slots), len(p.queue))
		}
	})
}

// fakeServer receives the batches of a publisher and tells 7 subscribers.
type fakeServer struct {
	latency time.Duration
	// fail returns the reply to a message. attempt counts the batches from 0. After io.EOF, the rest
	// of the batch fails as well.
	fail func(attempt int, message string) error

	batches  [][]string
	received []string // all messages, acknowledged or not
}

func (f *fakeServer) receive(_ context.Context, batch []*pendingEvent) {
	time.Sleep(f.latency)
	var messages []string
	var disconnected error
	for _, e := range batch {
		message := string(e.message)
		messages = append(messages, message)
		e.receivers, e.err = 7, disconnected
		if f.fail != nil && disconnected == nil {
			e.err = f.fail(len(f.batches), message)
			if errors.Is(e.err, io.EOF) {
				disconnected = e.err
			}
		}
	}
	f.batches = append(f.batches, messages)
	f.received = append(f.received, messages...)
}

func (f *fakeServer) batchSizes() (sizes []int) {
	for _, b := range f.batches {
		sizes = append(sizes, len(b))
	}
	return sizes
}

// publishAll publishes each message from its own goroutine, in their order. It returns them in the
// order in which the calls returned, with their errors.
func publishAll(ctx context.Context, p *Publisher, messages ...string) (returned []string) {
	done := make(chan string, len(messages))
	for _, m := range messages {
		go func() {
			if _, err := p.Publish(ctx, "a", "roles", []byte(m)); err != nil {
				m += ": " + err.Error()
			}
			done <- m
		}()
		synctest.Wait()
	}
	for range messages {
		returned = append(returned, <-done)
	}
	return returned
}

// publishAsync publishes an empty message and returns a channel for the error.
func publishAsync(ctx context.Context, p *Publisher) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := p.Publish(ctx, "a", "roles", nil)
		result <- err
	}()
	return result
}

func TestConcurrentCallsShareRoundTrips(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		s.latency = time.Millisecond
		var messages []string
		for i := range 200 {
			messages = append(messages, fmt.Sprint(i))
		}
		publishAll(t.Context(), p, messages...)
		if diff := cmp.Diff([]int{1, 64, 64, 64, 7}, s.batchSizes()); diff != "" {
			t.Errorf("batches (-want +got):\n%s", diff)
		}
		if !slices.Equal(messages, s.received) {
			t.Errorf("received out of order: %q", s.received)
		}
	})
}

func TestBatchesHaveLimitedBytes(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		s.latency = time.Millisecond
		large := strings.Repeat("x", maxBatchBytes)
		publishAll(t.Context(), p, "first", large, "small", large[2:], "xx", "y")
		if diff := cmp.Diff([]int{1, 1, 1, 2, 1}, s.batchSizes()); diff != "" {
			t.Errorf("batches (-want +got):\n%s", diff)
		}
	})
}

func TestRetryKeepsOrder(t *testing.T) {
	for name, failure := range map[string]error{
		"disconnected": io.EOF, "busy": errors.New("BUSY a script runs"),
	} {
		t.Run(name, func(t *testing.T) {
			withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
				s.latency = time.Millisecond
				s.fail = func(attempt int, message string) error {
					if message == "3" && attempt < 5 {
						return failure
					}
					return nil
				}
				start := time.Now()
				returned := publishAll(t.Context(), p, "1", "2", "3", "4", "5")
				if diff := cmp.Diff([]string{"1", "2"}, returned[:2]); diff != "" {
					t.Errorf("returned (-want +got):\n%s", diff)
				}
				want := strings.Fields("1  2 3 4 5  3 4 5  3 4 5  3 4 5  3 4 5")
				if diff := cmp.Diff(want, s.received); diff != "" {
					t.Errorf("received (-want +got):\n%s", diff)
				}
				// The pauses are 50, 100, 200, and 400 ms, or as little as half of that.
				if took := time.Since(start); took < 375*time.Millisecond || took > 800*time.Millisecond {
					t.Errorf("acknowledged after %v", took)
				}
			})
		})
	}
}

func TestPublisherSurvivesLongOutage(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		end := time.Now().Add(time.Hour)
		s.fail = func(int, string) error {
			if time.Now().Before(end) {
				return io.EOF
			}
			return nil
		}
		returned := publishAll(t.Context(), p, "1", "2")
		slices.Sort(returned)
		if !slices.Equal(returned, []string{"1", "2"}) || time.Since(end) > time.Second {
			t.Errorf("returned %q, %v after the outage", returned, time.Since(end))
		}
		if attempts := len(s.batches); attempts > 2*3600 {
			t.Errorf("%d attempts in an hour", attempts)
		}
	})
}

func TestFinalErrorsAreNotRetried(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		s.latency = time.Millisecond
		s.fail = func(_ int, message string) error {
			if message == "2" {
				return nopermError{}
			}
			return nil
		}
		returned := publishAll(t.Context(), p, "1", "2", "3")
		slices.Sort(returned)
		if diff := cmp.Diff([]string{
			"1", "2: publish on crm:a:roles: NOPERM this user has no permissions", "3",
		}, returned); diff != "" {
			t.Errorf("returned (-want +got):\n%s", diff)
		}
		if attempts := len(s.batches); attempts != 2 {
			t.Errorf("%d attempts, want 2", attempts)
		}

		for _, name := range []string{"a:b", "", ".."} {
			if _, err := p.Publish(t.Context(), name, "roles", nil); !errors.Is(err, ErrChannel) {
				t.Errorf("tenant %q: %v", name, err)
			}
			_, err := p.Announce(t.Context(), "a", name, Announcement{})
			if !errors.Is(err, ErrChannel) {
				t.Errorf("topic %q: %v", name, err)
			}
		}
		_, err := p.Publish(t.Context(), "a", "roles", make([]byte, 1<<20+1))
		if !errors.Is(err, ErrOversized) {
			t.Errorf("1 MiB + 1: %v", err)
		}
		if len(s.batches) != 2 {
			t.Error("sent an invalid event")
		}
	})
}

func TestPublishEndsWithContext(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		s.latency = 300 * time.Millisecond
		s.fail = func(attempt int, _ string) error {
			if attempt < 4 {
				return io.EOF
			}
			return nil
		}
		patient := make(chan error, 1)
		go func() {
			_, err := p.Publish(t.Context(), "a", "roles", []byte("patient"))
			patient <- err
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		_, err := p.Publish(ctx, "a", "roles", []byte("impatient"))
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, io.EOF) ||
			time.Since(start) != time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
		if err := <-patient; err != nil {
			t.Error(err)
		}
		if last := s.batches[len(s.batches)-1]; !slices.Equal(last, []string{"patient"}) {
			t.Errorf("last batch %q, want only the event with a caller", last)
		}
		_, err = p.Publish(ctx, "a", "roles", []byte("never sent"))
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with an expired context: %v", err)
		}
	})
}

func TestPublishWaitsForFullQueue(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		s.fail = func(int, string) error { return io.EOF }
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var pending []<-chan error
		for range maxPendingEvents {
			pending = append(pending, publishAsync(ctx, p))
		}
		synctest.Wait()
		short, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		_, err := p.Publish(short, "a", "roles", nil)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "4096 events") {
			t.Error(err)
		}
		waiting := publishAsync(t.Context(), p)
		synctest.Wait()
		s.fail = nil
		cancel()
		for _, result := range pending {
			<-result
		}
		if err := <-waiting; err != nil {
			t.Errorf("the call that waited for the queue: %v", err)
		}
	})
}

func TestCloseEndsCalls(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		s.fail = func(int, string) error { return io.EOF }
		var pending []<-chan error
		for range 3 {
			pending = append(pending, publishAsync(t.Context(), p))
		}
		time.Sleep(time.Minute)
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		pending = append(pending, publishAsync(t.Context(), p))
		for _, result := range pending {
			if err := <-result; !errors.Is(err, ErrClosed) {
				t.Error(err)
			}
		}
	})
}

// announced has the members of an announced event.
type announced struct {
	EventID, EventType, TenantID, Source string
	Version, Sequence                    uint64
	Deleted                              bool
	OccurredAt                           time.Time
	Data                                 json.RawMessage
}

func (f *fakeServer) announced(t *testing.T) (all []announced) {
	t.Helper()
	for _, text := range f.received {
		var a announced
		if err := json.Unmarshal([]byte(text), &a); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		all = append(all, a)
	}
	return all
}

func TestAnnounceText(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		n, err := p.Announce(t.Context(), "a", "roles", Announcement{
			ID: "change-1", Type: "role-changed", Version: new(uint64(1<<64 - 1)),
			Data:       map[string]any{"roleId": "<admin>", "permissions": []string{"crm.*"}},
			OccurredAt: time.Date(2026, 1, 2, 3, 4, 5, 6, time.FixedZone("", 3600)),
		})
		if n != 7 || err != nil {
			t.Errorf("%d subscribers, %v", n, err)
		}
		want := `{"eventId":"change-1","eventType":"role-changed","tenantId":"a",` +
			`"version":18446744073709551615,"occurredAt":"2026-01-02T02:04:05.000000006Z",` +
			`"data":{"permissions":["crm.*"],"roleId":"<admin>"},` +
			`"source":"` + p.sequencer.source + `","sequence":1}`
		if diff := cmp.Diff(want, s.received[0]); diff != "" {
			t.Errorf("received (-want +got):\n%s", diff)
		}
	})
}

func TestAnnounceDefaults(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		for _, a := range []Announcement{
			{Type: "role-deleted", Data: json.RawMessage(`{"roleId": 3.10}`)},
			{Type: "role-changed", Data: []byte(`{"roleId":"x"}`), Deleted: true, Version: new(uint64(0))},
			{Type: "tenant-deleted"},
		} {
			if _, err := p.Announce(t.Context(), "a", "roles", a); err != nil {
				t.Error(err)
			}
		}
		source, got := p.sequencer.source, s.announced(t)
		if !strings.HasPrefix(source, "wrapper-") || len(got[0].EventID) != 26 ||
			got[0].EventID == got[1].EventID {
			t.Errorf("source %s, IDs %s and %s", source, got[0].EventID, got[1].EventID)
		}
		now := time.Now().UTC()
		want := []announced{
			{EventType: "role-deleted", Data: []byte(`{"roleId": 3.10}`)},
			{EventType: "role-changed", Data: []byte(`{"roleId":"x"}`), Deleted: true},
			{EventType: "tenant-deleted"},
		}
		for i := range want {
			want[i].TenantID, want[i].Source, want[i].Sequence = "a", source, uint64(i+1)
			want[i].OccurredAt, want[i].EventID = now, got[i].EventID
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("received (-want +got):\n%s", diff)
		}
	})
}

func TestAnnounceRefusesInvalidEvents(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		deep := strings.Repeat(`{"x":`, 64) + "1" + strings.Repeat("}", 64)
		for want, a := range map[string]Announcement{
			"data must be an object":    {Data: []int{1}},
			`data: not JSON: "{\"x`:     {Data: []byte(`{"x":`)},
			`data: not JSON: ""`:        {Data: []byte{}},
			"duplicate field":           {Data: []byte(`{"x":1,"x":2}`)},
			"nested deeper":             {Data: []byte(deep)},
			"unsupported type":          {Data: func() {}},
			"eventId must be":           {ID: strings.Repeat("x", 513)},
			"eventType must be":         {Type: "a\nb"},
			"larger than nodes":         {Data: map[string]string{"x": strings.Repeat("x", 1<<20-100)}},
			"outside of range [0,9999]": {OccurredAt: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)},
			`not JSON: "{},`:            {Data: []byte(`{},"sequence":7`)},
		} {
			if _, err := p.Announce(t.Context(), "a", "roles", a); err == nil ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("want %q, got %v", want, err)
			}
		}
		// The refused events have used no numbers.
		if _, err := p.Announce(t.Context(), "a", "roles", Announcement{}); err != nil ||
			len(s.received) != 1 || s.announced(t)[0].Sequence != 1 {
			t.Errorf("%v, received %q", err, s.received)
		}
	})
}

func TestSequencerRestartsWhenFull(t *testing.T) {
	s := newSequencer("wrapper")
	source := s.source
	if source == newSequencer("wrapper").source {
		t.Error("two publishers have the same source")
	}
	next := func(channel string) string { return string(s.finish(nil, channel)) }
	for range 2 {
		for i := range maxNumbered {
			next(fmt.Sprint(i))
		}
	}
	if want := fmt.Sprintf(`,"source":"%s","sequence":3}`, source); next("0") != want {
		t.Errorf("source %s, want %s", s.source, source)
	}
	next("one more")
	if s.source == source || len(s.last) != 1 ||
		next("0") != fmt.Sprintf(`,"source":"%s","sequence":1}`, s.source) {
		t.Errorf("source %s, %d channels", s.source, len(s.last))
	}
}

func TestDeadShardDelaysNoOther(t *testing.T) {
	withPublisher(t, func(t *testing.T, p *Publisher, s *fakeServer) {
		p.cfg.Sharded = true
		s.fail = func(_ int, message string) error {
			if message == "dead" {
				return io.ErrClosedPipe
			}
			return nil
		}
		for range 3 * maxBatch {
			go p.Publish(t.Context(), "a", "roles", []byte("dead"))
		}
		time.Sleep(10 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := p.Publish(ctx, "b", "roles", []byte("healthy")); err != nil {
			t.Error(err)
		}
	})
}
