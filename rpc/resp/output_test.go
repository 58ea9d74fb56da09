package resp

import (
	"bytes"
	"sync"
	"testing"
	"testing/synctest"
)

// wire records what a connection sends. If it is slow, each write waits until it is closed.
type wire struct {
	mu   sync.Mutex
	sent bytes.Buffer
	slow chan struct{}
}

func (w *wire) Write(p []byte) (int, error) {
	if w.slow != nil {
		<-w.slow
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sent.Write(p)
}

func (w *wire) Close() error {
	close(w.slow)
	return nil
}

func budgetOf(limit int64) *budget { return &budget{limit: func() int64 { return limit }} }

func (w *wire) output(all *budget) *output {
	return &output{to: w, all: all, overflow: func() { _ = w.Close() }}
}

func (w *wire) want(t *testing.T, want string) {
	t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := w.sent.String(); got != want {
		t.Errorf("sent %q, want %q", got, want)
	}
}

// A push follows the replies that may have an older value. While a command waits, it is sent at
// once, too.
func TestPushesNeverOvertakeReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := new(wire)
		o := w.output(budgetOf(maxAllPushBytes))
		o.push([]byte("1"))
		w.want(t, "1")

		o.enter(answering)
		o.push([]byte("2"))
		w.want(t, "1")
		_ = o.write([]byte("a"))
		w.want(t, "1a")
		_ = o.finish([]byte("b"), idle)
		w.want(t, "1ab2")

		o.enter(answering)
		o.push([]byte("3"))
		o.enter(waiting)
		w.want(t, "1ab23")
		o.push([]byte("4"))
		w.want(t, "1ab234")
		o.enter(answering)
		o.push([]byte("5"))
		_ = o.finish([]byte("c"), idle)
		w.want(t, "1ab234c345")
		_ = o.finish(nil, idle)
		w.want(t, "1ab234c345")
	})
}

// A push that its goroutine has not sent yet does not land inside of a long reply.
func TestPushesNeverSplitReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := new(wire)
		o := w.output(budgetOf(maxAllPushBytes))
		o.push([]byte("1"))
		o.enter(answering)
		_ = o.write([]byte("first half, "))
		synctest.Wait()
		_ = o.finish([]byte("second half"), idle)
		w.want(t, "1first half, second half")
	})
}

func TestUnreadPushesEndTheConnection(t *testing.T) {
	for limit, bytes := range map[int64]int{maxAllPushBytes: maxPushBytes, 1000: fewPushBytes} {
		synctest.Test(t, func(t *testing.T) {
			w, all := &wire{slow: make(chan struct{})}, budgetOf(limit)
			o := w.output(all)
			for range bytes/1000 + 1 {
				o.push(make([]byte, 1000))
			}
			<-w.slow
			synctest.Wait()
			if n := all.used.Load(); n != 0 {
				t.Errorf("%d bytes still count", n)
			}
		})
	}
}
