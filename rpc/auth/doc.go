// Package auth is internal to Tenantry. It authenticates callers and knows their permissions.
//
//	[Anonymous]  everybody may do everything
//	[Tokens]     a list of tokens, by their SHA-256
//	[JWT]        signed tokens of an identity provider
//
// An [Authenticator] uses one of these methods at a time, and [Authenticator.Replace] changes it
// while calls arrive.
//
//   - A caller never learns why it is refused. A [RefusedError] and a [Verdict] are for operators.
//   - No error, log line, or metric has a token or a part of one.
//   - The size of a token, the memory for verified ones, and the rate and size of requests for keys
//     have bounds.
//
// Everything is safe for concurrent use. Only [Authenticator.Run] sends requests on its own.
package auth
