package server

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowListener closes in the two steps of a socket: it wakes Accept, and then frees the port.
type slowListener struct {
	closing chan struct{}
	freed   atomic.Bool
}

func (l *slowListener) Accept() (net.Conn, error) {
	<-l.closing
	return nil, net.ErrClosed
}

func (l *slowListener) Close() error {
	close(l.closing)
	time.Sleep(time.Second)
	l.freed.Store(true)
	return nil
}

func (l *slowListener) Addr() net.Addr { return &net.TCPAddr{} }

func TestConnServerFreesItsPortBeforeItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &slowListener{closing: make(chan struct{})}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := NewConnServer(l, func(context.Context, *Conn) {}).Run(ctx); err != nil {
			t.Error(err)
		}
		if !l.freed.Load() {
			t.Error("Run has returned, but the port is open")
		}
	})
}
