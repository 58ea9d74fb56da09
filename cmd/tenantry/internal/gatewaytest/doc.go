// Package gatewaytest puts an application behind a real proxy and a real node, for the packages
// acceptance and measure. It also has the logins and the routes of such an application. The paths
// of the manual assume a test in a folder of cmd/tenantry.
package gatewaytest
