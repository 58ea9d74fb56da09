package library

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"strings"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// Client is a client with a near cache for all tenants. It is safe for concurrent use.
type Client interface {
	Do(ctx context.Context, c Call) Answer
	Close() error
}

// AcceptStale is the age of a stale yes that the clients of a run accept. It exceeds each
// max_stale, so the checker sees and judges all stale answers. chaos-driver.mjs has it too.
const AcceptStale = 24 * time.Hour

// Config configures a client.
type Config struct {
	Nodes     []string `json:"nodes"`
	Route     bool     `json:"route"`
	TimeoutMs int64    `json:"timeoutMs"`
	// Token and TLS are zero for nodes in plaintext.
	Token string `json:"token,omitempty"`
	TLS   TLS    `json:"tls,omitzero"`
}

// TLS has the authorities of the nodes, as PEM.
type TLS struct {
	CA string `json:"ca"`
}

// Call is a call of a client.
type Call struct {
	// Method is get, authorize, or permits.
	Method string `json:"method"`
	// Args are the tenant, and then kind and key, or operation and user.
	Args [3]string `json:"args"`
	// Quantity is empty, or multiplies the cost of authorize.
	Quantity string `json:"quantity,omitempty"`
	Current  bool   `json:"current,omitempty"`
}

// Answer is the result of a call, as the TypeScript library spells it.
type Answer struct {
	// Code and Message describe an error.
	Code    connect.Code
	Message string

	JSON            string
	Allowed         bool
	Reasons         []Reason
	Cost, Available string
	Freshness       struct {
		State, Source, Node string
		Current             bool
		AgeMs               float64
		Version             uint64 `json:",string"`
	}
}

// Reason is a reason for a denial.
type Reason struct{ Code string }

type goClient struct{ client *client.Client }

// StartGo starts a client of the Go library.
func StartGo(cfg Config) (Client, error) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(cfg.TLS.CA))
	c, err := client.New(client.Config{
		Token: client.StaticToken(cfg.Token),
		TLS:   &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots},
		Nodes: cfg.Nodes, Route: cfg.Route, NearCache: client.NearCache{Tenants: []string{"*"}},
		Timeout: time.Duration(cfg.TimeoutMs) * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return nil, err
	}
	return goClient{c.WithAcceptStale(AcceptStale)}, nil
}

func (g goClient) Close() error {
	g.client.Close()
	return nil
}

func (g goClient) Do(ctx context.Context, c Call) (a Answer) {
	if c.Current {
		g.client = g.client.WithCurrent()
	}
	if c.Method == "get" { //nolint:usestdlibvars // a method of the library
		entry, err := g.client.Get(ctx, c.Args[0], c.Args[1], c.Args[2])
		a.JSON = string(entry.Value)
		a.finish(entry.Freshness, err)
		return a
	}
	decide := g.client.Authorize
	if c.Quantity != "" {
		decide = g.client.WithQuantity(c.Quantity).Authorize
	}
	if c.Method == "permits" {
		decide = g.client.Permits
	}
	d, err := decide(ctx, c.Args[0], c.Args[1], c.Args[2])
	a.Allowed, a.Cost, a.Available = d.Allowed, d.Cost, d.Available
	for _, denial := range d.Denials() {
		a.Reasons = append(a.Reasons, Reason{string(denial.Code)})
	}
	a.finish(d.Freshness, err)
	return a
}

func (a *Answer) finish(f *tenantryv1.Freshness, err error) {
	if err != nil {
		a.Code, a.Message, f = connect.CodeOf(err), err.Error(), FreshnessOf(err)
	}
	if errors.As(err, new(*client.UnavailableError)) {
		a.Code = connect.CodeUnavailable
	}
	to := &a.Freshness
	to.State = strings.ToLower(f.GetState().String())
	to.Source = strings.ToLower(f.GetSource().String())
	to.Node, to.Version, to.Current = f.GetNode(), f.GetVersion(), f.GetCurrent()
	to.AgeMs = 1e3 * f.GetAge().AsDuration().Seconds()
}

// FreshnessOf returns the freshness in the details of an error, or nil.
func FreshnessOf(err error) *tenantryv1.Freshness {
	if e, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range e.Details() {
			m, _ := d.Value()
			if f, ok := m.(*tenantryv1.Freshness); ok {
				return f
			}
		}
	}
	return nil
}
