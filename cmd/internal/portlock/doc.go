// Package portlock keeps the tests and the runs of chaos on one machine from choosing the same
// port. A port looks free while its server is down, so trying to listen is not enough.
//
// A lock is an abstract socket, which ends with its process. Package redistest cannot import this
// package, and takes the same locks by their name. Outside of Linux, a lock holds only within
// its process.
package portlock
