// Package typed reads values and files as people type them. Files, variables, and flags share these
// rules.
//
// A spelling with one meaning is accepted: False, 2Gi, 1d. A spelling with several is an error that
// says how to write it: 512m, 1,500, 01/02/2027. All functions are safe for concurrent use.
package typed
