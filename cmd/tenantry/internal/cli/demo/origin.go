package demo

import (
	"context"
	"errors"
	"net"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/rpc/server"
	"github.com/tenantry/tenantry/subscriber"
)

// samplePublisher publishes the events of a sample Wrapper.
type samplePublisher struct{ *subscriber.Publisher }

func (p samplePublisher) Publish(ctx context.Context, tenant, topic string, payload []byte) error {
	_, err := p.Publisher.Publish(ctx, tenant, topic, payload)
	return err
}

// ServeOrigin serves a sample Wrapper on a listener until ctx ends. It publishes the changes on
// the bus, and closes the listener.
func ServeOrigin(ctx context.Context, l net.Listener, cfg samplewrapper.Config,
	bus subscriber.Config) error {
	p, err := subscriber.NewPublisher(bus)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	defer p.Close()
	cfg.Publisher = samplePublisher{p}
	w := samplewrapper.New(cfg)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.Run(ctx) })
	g.Go(func() error { return server.New(l, http.Handler(w), cfg.Logger).Run(ctx) })
	return g.Wait()
}
