// Package request has what all requests have in common: the names that they use, the caller
// that sent them, and the errors that they get.
//
//   - Every access to a tenant passes through [AuthorizeTenant] or [AuthorizeScope]. Both
//     refuse a context without a [Caller].
//   - Every error passes through one table, in errors.go. The caller of an unknown error gets
//     a fixed text, and the log gets the cause.
//   - Every watch passes through [Stream.Run].
//
// Everything here is safe for concurrent use and starts no goroutines.
package request
