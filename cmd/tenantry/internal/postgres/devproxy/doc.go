// Package devproxy lets "tenantry dev" read inside the open transaction of an application's test.
// Frameworks roll each test back, so the node's own connections never see its rows.
//
// The tests connect to PostgreSQL through the proxy. It passes their messages on, and keeps a
// ledger for each session: its pending requests, and the work of its transaction.
//
// # One read
//
//  1. The test sends BEGIN and INSERT. Then its application asks the node for a decision.
//  2. [Proxy.Read] asks the server which sessions have written. If none has, the node reads on its
//     own connection.
//  3. It takes the session's turn, so a further request of the application waits. It sets a
//     savepoint, and confirms that the transaction has written.
//  4. The node's statements run read-only, with the node's settings and a running clock.
//  5. The proxy rolls back to the savepoint, releases it, and returns the turn.
//
// # Files
//
//	proxy.go      the listener, the first packet of a connection, and requests to cancel
//	dial.go       connections to the server
//	frames.go     the boundaries of messages
//	session.go    the relay of one connection, and its turn
//	ledger.go     the state of a session, as its messages show it
//	read.go       the choice of the transaction
//	elsewhere.go  writes to a database that the node does not read
//	visit.go      the savepoint
//	profile.go    the node's settings
//	guest.go      the connection that the node's code uses during a visit
//
// # Invariants
//
//   - The application gets no message that a visit has caused.
//   - A visit uses one named statement and one named portal, and closes both. A simple query, or an
//     empty name, would replace the application's unnamed ones.
//   - A visit always runs to its end, also after its reader has given up. The server's timeout
//     bounds that.
//   - A visit enters only a transaction that may have written. In one without a query, it would
//     make SET TRANSACTION fail.
//   - The proxy never logs in. The server checks each login, and sees the proxy as the client.
//
// A [Proxy] is safe for concurrent use. Each session has two goroutines, and each read one.
package devproxy
