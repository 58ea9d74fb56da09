package subscriber

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// conn is one of the subscriber's connections: its tenants, and one attachment after another.
type conn struct {
	*Subscriber
	id            int
	subscriptions *subscriptions
	// These have room for one poke each. They make the attachment send subscription commands, send
	// echoes, and look for work in its dispatcher.
	commandsDue, echoDue, wake chan struct{}

	// current is the running attachment, or nil.
	current atomic.Pointer[attachment]
	// lacksProof is set from the start of an attachment, or from new kinds, until the next proof.
	lacksProof atomic.Bool
	// published is whether the server acknowledged the last beat.
	published atomic.Bool

	mu    sync.Mutex
	state ConnStatus // without the numbers
	// refused has the words of the reason while the bus does not permit a part of the check.
	refused string
	// verifiedSince is when the last attachment began, or when it had its last [secondDoubt].
	verifiedSince time.Time
}

func newConn(s *Subscriber, id int) *conn {
	c := &conn{
		Subscriber: s, id: id,
		commandsDue: make(chan struct{}, 1), echoDue: make(chan struct{}, 1),
		wake: make(chan struct{}, 1),
	}
	c.subscriptions = newSubscriptions(s.kinds.Load().topics, c.commandsDue, c.wake)
	return c
}

// The delay between two attempts doubles from minBackoff to maxBackoff. It starts again at
// minBackoff after an attachment that was live.
const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 2 * time.Second
)

// run runs one attachment after another until ctx ends. It logs the first failure after a live
// attachment, and later ones only if their reason is new.
func (c *conn) run(ctx context.Context) {
	backoff, logged := minBackoff, []string(nil)
	for {
		wasLive, err := c.runAttachment(ctx)
		if ctx.Err() != nil {
			return
		}
		if wasLive {
			backoff, logged = minBackoff, nil
		}
		if reason := reasonOf(err); !slices.Contains(logged, reason) {
			c.log.Warn("bus connection lost", "conn", c.id, "error", err)
			logged = append(logged[max(0, len(logged)-maxReasons):], reason)
		}
		if wakeup.Sleep(ctx, c.cfg.jitter(backoff)) != nil {
			return
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// maxReasons limits the logged reasons that a connection remembers.
const maxReasons = 16

// reasonOf tells failures apart for the log. Their words count, unless the network has failed:
// a wrong password, a missing right, or a wrong server each needs its own remedy.
func reasonOf(err error) string {
	cause := causeOf(err)
	_, isNetwork := errors.AsType[*net.OpError](err)
	if cause != CauseTopology && (isNetwork || isTimeout(err) || errors.Is(err, io.EOF)) {
		return string(cause)
	}
	return wordsOf(err)
}

// wordsOf returns the text of an error without ports and other numbers, or "" for nil.
func wordsOf(err error) string {
	if err == nil {
		return ""
	}
	return strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
}

// runAttachment runs one attachment. It returns whether the attachment was live, and why it ended.
func (c *conn) runAttachment(ctx context.Context) (wasLive bool, err error) {
	dialing, cancel := context.WithTimeout(ctx, c.cfg.ProofTTL)
	to, err := c.locator.dial(dialing, c.id)
	cancel()
	if err != nil {
		err = c.explainDelay(err)
		return c.setLive(false, err), err
	}
	c.noteVerified()
	a := newAttachment(c, to)
	err = c.explainDelay(a.run(ctx))
	wasLive = c.setLive(false, err)
	// If the server never answered, no event can be lost.
	lost, ok := errors.AsType[*attachmentError](err)
	if ok && a.dispatcher.answered && ctx.Err() == nil {
		if a.hasLeftLiveServer(lost.cause) {
			c.secondDoubt.schedule()
		}
		c.handler.Doubt(c.id, lost.cause)
	}
	return wasLive, err
}

// explainDelay names the cause of a timeout that this process may have caused.
func (c *conn) explainDelay(err error) error {
	isLate := isTimeout(err) || errors.Is(err, errOverdue)
	if isLate && c.cfg.isStarved() {
		return fmt.Errorf("%w, while this node lacked CPU time", err)
	}
	return err
}

// setLive records the state, and the error unless it is nil. It returns the previous state.
func (c *conn) setLive(live bool, err error) (before bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.state.Err = err
		c.published.Store(false)
	}
	before = c.state.Live
	if live != before {
		c.state.Live, c.state.Since = live, time.Now()
	}
	return before
}

// errSilentMaster is the weakness of a replica whose proofs are too old to count.
var errSilentMaster = errors.New("the replica has heard nothing from its master lately; " +
	"let the master send a PING every second (repl-ping-replica-period)")

// setServer records what the server says about itself.
func (c *conn) setServer(server *serverState) {
	weakness := server.refused
	if weakness == nil && server.silence > c.cfg.ProofTTL {
		weakness = errSilentMaster
	}
	refused := wordsOf(server.refused)
	c.published.Store(server.published)
	c.mu.Lock()
	c.state.Replicated, c.state.Weakness = server.replicated, weakness
	c.state.Unordered = server.unordered
	changed := refused != c.refused
	c.refused = refused
	c.mu.Unlock()
	switch {
	case changed && refused != "":
		c.log.Warn("bus proofs are weak", "conn", c.id, "error", weakness)
	case changed:
		c.log.Info("bus proofs are complete again", "conn", c.id)
	}
}

func (c *conn) status() ConnStatus {
	tenants, denial := c.subscriptions.len(), c.denial()
	channels := c.subscribedChannels()
	isDue := c.isDoubtDue()
	c.mu.Lock()
	defer c.mu.Unlock()
	status := c.state
	status.Tenants, status.Channels = tenants, channels
	status.DoubtDue = isDue
	if status.Weakness == nil {
		status.Weakness = denial
	} else if denial != nil {
		status.Weakness = fmt.Errorf("%w; %w", status.Weakness, denial)
	}
	return status
}

// subscribedChannels counts the channels of the confirmed tenants, and the one of the beats.
func (c *conn) subscribedChannels() int {
	a := c.current.Load()
	if a == nil {
		return 0
	}
	n := c.subscriptions.channels()
	if a.beatState.Load() == beatSubscribed {
		n++
	}
	return n
}

// denial returns an error if tenants are denied. It has no names, because the status may be public.
func (c *conn) denial() error {
	_, n := c.subscriptions.deniedTenants(0)
	if n == 0 {
		return nil
	}
	return fmt.Errorf("the server does not permit the channels of %d of the tenants (NOPERM), so "+
		"their reads go to the origin; the log names them; grant &%s*", n, c.names.start("TENANT"))
}
