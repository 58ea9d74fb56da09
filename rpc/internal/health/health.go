// Package health serves the health check of gRPC over all protocols of Connect. Every service is as
// ready as the node.
//
// It uses grpc-go's messages, which the exporters of OpenTelemetry link anyway. Reflection
// finds the service there. A second generated copy would register the same names, and the process
// would panic. connectrpc.com/grpchealth renames the statuses, so a client of the standard protocol
// cannot read its JSON.
package health

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/tenantry/tenantry/rpc/server"
)

// Name is the full name of the service.
const Name = "grpc.health.v1.Health"

// pollInterval is the time between two checks of a watch.
const pollInterval = time.Second

type service struct {
	names []string
	ready func() bool
}

// NewHandler returns the path and the handler of a health check for the named services.
func NewHandler(names []string, ready func() bool,
	options connect.HandlerOption) (string, http.Handler) {
	s := &service{names: names, ready: ready}
	const path = "/" + Name + "/"
	mux := http.NewServeMux()
	mux.Handle(path+"Check", connect.NewUnaryHandlerSimple(path+"Check", s.check, options))
	mux.Handle(path+"Watch", connect.NewServerStreamHandlerSimple(path+"Watch", s.watch, options))
	return path, mux
}

func (s *service) check(_ context.Context,
	req *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	status := s.status(req.GetService())
	if status == healthv1.HealthCheckResponse_SERVICE_UNKNOWN {
		return nil, connect.NewError(connect.CodeNotFound, errors.New("service: unknown"))
	}
	return &healthv1.HealthCheckResponse{Status: status}, nil
}

// watch sends the status now and after each change. It ends with the call or the server.
func (s *service) watch(ctx context.Context, req *healthv1.HealthCheckRequest,
	stream *connect.ServerStream[healthv1.HealthCheckResponse]) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	last := healthv1.HealthCheckResponse_UNKNOWN
	for {
		if status := s.status(req.GetService()); status != last {
			last = status
			if err := stream.Send(&healthv1.HealthCheckResponse{Status: status}); err != nil {
				return err
			}
		}
		select {
		case <-ticker.C:
		case <-server.Stopping(ctx):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *service) status(name string) healthv1.HealthCheckResponse_ServingStatus {
	switch {
	case name != "" && !slices.Contains(s.names, name):
		return healthv1.HealthCheckResponse_SERVICE_UNKNOWN
	case !s.ready():
		return healthv1.HealthCheckResponse_NOT_SERVING
	}
	return healthv1.HealthCheckResponse_SERVING
}
