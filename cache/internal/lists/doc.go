// Package lists loads the list of one kind of a tenant. It knows no documents: package cache stores
// those.
//
//   - A [Schedule] says when the list is due, and chooses between the list and single items.
//   - A [Fetch] makes the requests at their pace, starts again if needed, and lets callers wait.
//   - A [Load] is one try of a fetch, or an import. It holds a lease of every key (C2).
//   - A [Tag] is the validator of the last list.
//
// The tenant's mutex guards all of them, unless a method says otherwise.
package lists
