package subscriber

import (
	"context"
	"fmt"
)

// locator finds the servers of the bus. Each [Mode] has one. It is safe for concurrent use.
type locator interface {
	// locate returns the servers for publishers and listeners.
	locate(ctx context.Context) (route, error)
	// dial connects an attachment of the subscriber's connection with this number.
	dial(ctx context.Context, conn int) (link, error)
	// close ends the locator's own connections and goroutines, after all calls have returned.
	close()
}

// route returns the address of the server for a hash slot. Only a sharded bus has several.
type route func(slot int) (string, error)

func routeTo(addr string) route { return func(int) (string, error) { return addr, nil } }

func newLocator(cfg Config) locator {
	switch cfg.Mode {
	case ModeSentinel:
		return newSentinels(cfg)
	case ModeCluster:
		return newCluster(cfg)
	}
	return &endpoint{cfg: cfg, cluster: newCluster(cfg)}
}

// link connects an attachment to the bus. After an error it is closed and never used again. Close
// may be called at any time, from any goroutine. Together with the end of their contexts, it ends
// all other calls.
type link interface {
	// Subscribe and Unsubscribe write one command: for the channels of one tenant, for the beats, or
	// for the marks. Receive returns a reply for each channel.
	Subscribe(ctx context.Context, channels ...string) error
	Unsubscribe(ctx context.Context, channels ...string) error
	// Ping only writes the PING. Receive returns the PONG.
	Ping(ctx context.Context, token string) error
	// Receive returns the next message, subscription reply, or PONG.
	Receive(ctx context.Context) (queued, error)
	// Beat publishes a beat, and checks that the link gets the events of every server of the bus.
	// Receive returns the beat once, after all events that these servers had acknowledged.
	Beat(ctx context.Context, b beat) (serverState, error)
	Close() error
}

// beat is a message that an attachment publishes to itself.
type beat struct {
	channel, token string
	// mark goes to markChannel, unless it is empty.
	markChannel, mark string
}

// commands returns the commands that publish a beat at a single server. The beat is the last.
func (b beat) commands() []args {
	if b.mark != "" {
		return []args{{"PUBLISH", b.markChannel, b.mark}, {"PUBLISH", b.channel, b.token}}
	}
	return []args{{"PUBLISH", b.channel, b.token}}
}

// topologyError reports that the servers of the bus have changed, or are not certain.
func topologyError(format string, values ...any) error {
	return &attachmentError{CauseTopology, fmt.Errorf(format, values...)}
}
