// Package console is internal to Tenantry. It is the web page for operators. The admin port serves
// it at its root.
//
// "make console" builds the folder src into dist. Both are committed, so that "go build" needs no
// Node.js. The page calls the services of package rpc on its own port with
// Connect's JSON, and sends no other requests. All its addresses are relative, so a proxy can serve
// it below any path.
package console
