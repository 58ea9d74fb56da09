package rpc

import "github.com/tenantry/tenantry/rpc/internal/gateway"

// The types of [Config.Gateway].
type (
	// Gateway configures forward authentication and the routes of AuthZEN.
	Gateway = gateway.Settings
	// Route says what the requests of an application need.
	Route = gateway.Route
	// Routes selects the route of a request.
	Routes = gateway.Routes
	// RouteError is a mistake in a list of routes.
	RouteError = gateway.RouteError
	// TenantSource says where a request names its tenant.
	TenantSource = gateway.TenantSource
)

// NewRoutes checks routes. The error joins a [*RouteError] for each invalid one.
func NewRoutes(list []Route) (*Routes, error) { return gateway.NewRoutes(list) }

// GatewayProxies returns the values of [Gateway.Proxy].
func GatewayProxies() []string { return gateway.Proxies() }
