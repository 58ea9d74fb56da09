// Package gateway serves two protocols for applications without a library: the forward
// authentication of reverse proxies, and OpenID AuthZEN 1.0. Both decode a question, pass it to
// [entitlement.Service.Enforce], and encode the verdict.
//
//   - A request without a route is refused. So is a path that an application may read in another
//     way than the routes do. Nothing cleans a path.
//   - A proxy passes on its client's headers. So only the headers that the settings name count,
//     and each must appear once.
//   - If a request names a tenant, the decision is for that tenant.
//   - A stale yes is no answer.
//   - With [Settings.ReportOnly] too, only a yes tells the application a tenant and a user.
//
// [Handler.guard] has the steps of a request: its route (match.go), its user (identity.go), its
// tenant (tenant.go), and the decision.
//
// A [Handler] is safe for concurrent use. Its goroutines end before a call returns.
package gateway
