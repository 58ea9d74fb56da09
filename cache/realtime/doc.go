// Package realtime is internal to Tenantry. It measures the time that passes while a machine sleeps
// (rule C12 in DESIGN.md).
//
// Go measures durations on the monotonic clock. That clock runs while a process is stopped, but
// stands still while the machine is suspended or its virtual machine is paused. A proof from before
// the sleep would then look new.
//
// Each result of time.Now also has a reading of the wall clock, which jumps ahead after a sleep.
// This package counts each such jump as time that has passed. A wrong jump only makes values look
// older, and a jump back counts for nothing. Linux has CLOCK_BOOTTIME for the same purpose, but Go
// reads it only with a system call, testing/synctest cannot fake it, and it can miss the pause of
// a virtual machine.
//
// A guest that learns of its pause only from a time service cannot see it until then.
//
// The package has no state. Its arguments must come from time.Now in this process, perhaps through
// [time.Time.Add].
package realtime
