// Package eventcheck judges the events of a live system as nodes would. It counts their problems by
// topic, and guesses the envelope that fits them best.
//
// [Check.Run] starts one goroutine and waits for it. [Check.Counts] is safe to call beside it.
package eventcheck
