package shed

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// guarded returns a door on a port that the system has chosen.
func guarded(t *testing.T, c *Congestion, refused func(net.Addr)) *door {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return c.Guard(l, refused).(*door)
}

// echo returns the first bytes of each connection that gets in, until the test ends.
func echo(t *testing.T, d *door) {
	var running sync.WaitGroup
	running.Go(func() {
		for c, err := d.Accept(); err == nil; c, err = d.Accept() {
			running.Go(func() {
				_, _ = io.CopyN(c, c, 4)
				_ = c.Close()
			})
		}
	})
	t.Cleanup(func() {
		_ = d.Close()
		running.Wait()
	})
}

func send(d *door, word string) (net.Conn, error) {
	c, err := net.Dial("tcp", d.Addr().String())
	if err != nil {
		return nil, err
	}
	_, _ = io.WriteString(c, word) // the read fails too
	return c, nil
}

func receive(c net.Conn) error {
	defer func() { _ = c.Close() }()
	_, err := io.ReadFull(c, make([]byte, 4))
	return err
}

func call(d *door, word string) error {
	c, err := send(d, word)
	if err != nil {
		return err
	}
	return receive(c)
}

// These connections have waited as after a freeze, and some callers have left meanwhile. The open
// connections have waited too.
func TestBurstGetsIn(t *testing.T) {
	c, _ := withQueue(nil)
	d := guarded(t, c, func(net.Addr) { t.Error("a refusal") })
	var waiting []net.Conn
	for i := range 120 {
		conn, err := send(d, "call")
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			_ = conn.Close()
		} else {
			waiting = append(waiting, conn)
		}
	}
	time.Sleep(2 * lateTurn) // sleep: the system measures the age of a connection
	c.note()
	echo(t, d)
	for _, conn := range waiting {
		if err := receive(conn); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCongestionRefusesAllButUrgentConnections(t *testing.T) {
	c, _ := withQueue(func(first []byte) bool { return bytes.Equal(first, []byte("node")) })
	var closed atomic.Int64
	d := guarded(t, c, func(net.Addr) { closed.Add(1) })
	c.turns.reads.Store(1 << 20)
	c.turns.isActive.Store(true) // open connections wait
	d.beginSelection()
	echo(t, d)

	// No read pays for the looks, so the door soon stops listening.
	end := time.Now().Add(time.Minute)
	until := func(what, word string, isDone func(error) bool) {
		t.Helper()
		for c.note(); !isDone(call(d, word)); c.note() {
			if time.Now().After(end) {
				t.Fatalf("never: %s", what)
			}
		}
	}
	until("the door stops listening", "call", func(err error) bool {
		return errors.Is(err, syscall.ECONNREFUSED)
	})
	if closed.Load() == 0 {
		t.Error("no refusal was reported")
	}

	// From now on they do. Without room, an entry is due only after owedReads.
	c.turns.reads.Add(2 * maxHeld * heldReads)
	until("the door listens again", "node", func(err error) bool { return err == nil })
	for range 10 {
		c.turns.reads.Add(2 * heldReads)
		if c.note(); call(d, "node") != nil {
			t.Fatal("a node was refused")
		}
	}

	c.turns.isActive.Store(false)
	for c.Lasts() || call(d, "call") != nil {
		if time.Sleep(lookPause); time.Now().After(end) { // sleep: polls
			t.Fatal("the congestion does not end")
		}
	}
	for range 100 {
		if err := call(d, "call"); err != nil {
			t.Fatal(err)
		}
	}
}
