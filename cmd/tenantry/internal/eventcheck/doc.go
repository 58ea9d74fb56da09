// Package eventcheck judges the events of a live system as nodes would. It counts their problems by
// topic, and guesses the envelope that fits them best.
//
// It starts no goroutines, and nothing in it is safe for concurrent use.
package eventcheck
