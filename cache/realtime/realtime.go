package realtime

import "time"

// minStep is the smallest jump that counts. time.Now reads its two clocks one after the other, so
// they differ a little if the thread is interrupted between them.
const minStep = 50 * time.Millisecond

// Step returns how far the wall clock has jumped between two times, or 0. It is negative for a jump
// back.
func Step(from, to time.Time) time.Duration {
	onWall := to.Round(0).Sub(from.Round(0)) // Round(0) strips the monotonic reading
	step := onWall - to.Sub(from)
	if step.Abs() < minStep {
		return 0
	}
	return step
}

// Slept returns how long the machine may have slept between two times.
func Slept(from, to time.Time) time.Duration { return max(0, Step(from, to)) }

// Since is [time.Since] with the time that the machine may have slept.
func Since(t time.Time) time.Duration {
	now := time.Now()
	return now.Sub(t) + Slept(t, now)
}
