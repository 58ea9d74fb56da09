package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/pprof"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/tenantry/tenantry/cache/faults"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/console"
	"github.com/tenantry/tenantry/rpc/internal/clusterservice"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/rest"
	"github.com/tenantry/tenantry/rpc/peers"
)

// AdminConfig configures the handler of the admin port.
type AdminConfig struct {
	Readiness Readiness
	// Faults are the latest ones. They name tenants, so /readyz shows them only to callers with
	// [auth.ScopeAdmin] for all tenants.
	Faults *faults.Log
	// Load is [Process.Load]. /readyz shows it to the same callers as Faults.
	Load func() *tenantryv1.NodeLoad
	// RPCAddress is the address of the rpc port, in [AddressHeader] of each response.
	RPCAddress string
	Metrics    prometheus.Gatherer
	// OperatorMetrics replaces Metrics for callers with [auth.ScopeAdmin] for all tenants.
	OperatorMetrics prometheus.Gatherer
	// Authenticate finds the caller of /metrics and /debug/pprof/. The other paths are for everybody.
	Authenticate auth.Authenticate
	// Recognize finds the caller of /readyz, which may be unknown.
	Recognize auth.Authenticate
	// Pprof enables /debug/pprof/ for callers with [auth.ScopeAdmin] for all tenants.
	Pprof bool
	// Services is the handler of the rpc port. The console calls its services through the admin port.
	Services http.Handler
	// RefuseServices returns why a request may not see the data of tenants, or an empty text. The
	// services authenticate the caller themselves.
	RefuseServices func(*http.Request) string
}

// NewAdmin returns the handler of the admin port: the console, the services that it calls,
// /healthz, /readyz, /metrics, and /debug/pprof/.
func NewAdmin(cfg AdminConfig) http.Handler {
	mux := http.NewServeMux()
	for _, method := range []string{http.MethodGet, http.MethodOptions} { // HAProxy sends OPTIONS
		mux.HandleFunc(method+" /healthz", serveHealthz)
		mux.Handle(method+" /readyz", cfg.serveReadyz())
	}
	mux.Handle("GET /metrics", cfg.serveMetrics(0)) // this port has few connections
	if cfg.Pprof {
		profiles := http.NewServeMux()
		profiles.HandleFunc("/debug/pprof/", pprof.Index)
		profiles.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		profiles.HandleFunc("/debug/pprof/profile", pprof.Profile)
		profiles.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		profiles.HandleFunc("/debug/pprof/trace", pprof.Trace)
		mux.Handle("/debug/pprof/", cfg.only(request.AuthorizeOperator, profiles))
	}
	page := console.Handler()
	for _, pattern := range []string{"GET /{$}", "GET /assets/"} {
		mux.Handle(pattern, page)
	}
	for _, name := range []string{
		tenantryv1connect.CacheServiceName, tenantryv1connect.EntitlementServiceName,
		tenantryv1connect.ClusterServiceName, tenantryv1connect.AuditServiceName,
		tenantryv1connect.KeyServiceName,
	} {
		mux.Handle("POST /"+name+"/", cfg.serveServices())
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(AddressHeader, cfg.RPCAddress)
		mux.ServeHTTP(w, r)
	})
}

// serveMetrics serves each authenticated caller. Beyond a number of concurrent scrapes, it responds
// with 503. 0 means no limit.
func (cfg *AdminConfig) serveMetrics(limit int) http.Handler {
	anyCaller := func(context.Context) error { return nil }
	options := promhttp.HandlerOpts{EnableOpenMetrics: true, MaxRequestsInFlight: limit}
	public := promhttp.HandlerFor(cfg.Metrics, options)
	whole := promhttp.HandlerFor(cfg.OperatorMetrics, options)
	return cfg.only(anyCaller, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if request.AuthorizeOperator(r.Context()) == nil {
			whole.ServeHTTP(w, r)
		} else {
			public.ServeHTTP(w, r)
		}
	}))
}

// only serves the callers that authorize accepts.
func (cfg *AdminConfig) only(authorize func(context.Context) error,
	next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, err := request.Identify(r.Context(), cfg.Authenticate, r.Header)
		if err == nil {
			err = authorize(ctx)
		}
		if err != nil {
			e, _ := errors.AsType[*request.Error](err) // both checks return nothing else
			rest.WriteError(w, e)
			return
		}
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// serveServices passes calls of clients to the services. Other nodes call the rpc port, and web
// pages of other origins may call only that one.
func (cfg *AdminConfig) serveServices() http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if reason := cfg.RefuseServices(r); reason != "" {
			rest.WriteError(w, &request.Error{
				Code: connect.CodePermissionDenied, Reason: "unprotected", Message: reason,
			})
			return
		}
		r.Header.Del(peers.SecretHeader)
		r.Header.Del("Origin")
		r.Header.Del("Accept-Encoding") // a compressor takes more memory than all that many pages need
		cfg.Services.ServeHTTP(w, r)
	}
}

// AddressHeader is the header by which clients recognize the admin port.
const AddressHeader = "Tenantry-Rpc-Address"

// serveHealthz reports that the process is running.
func serveHealthz(w http.ResponseWriter, _ *http.Request) {
	rest.WriteJSON(w, http.StatusOK, []byte(`{"alive":true}`))
}

// maxFaults bounds the faults that /readyz shows.
const maxFaults = 16

// serveReadyz responds with 200 or 503 and the reasons.
func (cfg *AdminConfig) serveReadyz() http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, err := request.Identify(r.Context(), cfg.Recognize, r.Header)
		isOperator := err == nil && request.AuthorizeOperator(ctx) == nil
		readiness := cfg.Readiness.PublicReadiness
		var shown []json.RawMessage
		if isOperator && cfg.RefuseServices(r) == "" {
			readiness = cfg.Readiness.Readiness
			for _, f := range cfg.Faults.Recent(maxFaults) {
				text, _ := protojson.Marshal(clusterservice.FaultMessage(&f, ""))
				shown = append(shown, text)
			}
		}
		var load json.RawMessage
		if isOperator {
			load, _ = protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(cfg.Load())
		}
		ready, reasons, degraded := readiness()
		status := http.StatusOK
		if !ready {
			status = http.StatusServiceUnavailable
		}
		body, _ := rest.Marshal(struct {
			Ready    bool              `json:"ready"`
			Reasons  []string          `json:"reasons"`
			Degraded []string          `json:"degraded"`
			Load     json.RawMessage   `json:"load,omitempty"`
			Faults   []json.RawMessage `json:"faults,omitempty"`
		}{ready, orEmpty(reasons), orEmpty(degraded), load, shown})
		rest.WriteJSON(w, status, body)
	}
}

// orEmpty returns a list that JSON encodes as [] instead of null.
func orEmpty(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}
