package outbox

import (
	"sync"
	"time"
)

const (
	// A lapse outweighs lapseWeight successes. So the score also rises if every second round fails.
	lapseWeight = 2
	// Three lapses in a row reach lastingScore.
	lastingScore = 3 * lapseWeight
	// maxScore limits the successes that end a lasting fault.
	maxScore = lastingScore + lapseWeight
)

// lapses tells a lasting fault of the bus from single rounds that fail. Nodes replay those from the
// database, so nobody needs to act.
type lapses struct {
	mu     sync.Mutex
	score  int
	last   string // for /readyz
	lastAt time.Time
}

// report records a lapse. It returns whether the fault has just become a lasting one.
func (l *lapses) report(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.lastAt) >= noticeTime {
		l.score = 0
	}
	before := l.score
	l.score = min(l.score+lapseWeight, maxScore)
	l.last = text
	l.lastAt = time.Now()
	return before < lastingScore && l.score >= lastingScore
}

// forgive lowers the score: by 1 after a success, or by lapseWeight to take back a lapse.
func (l *lapses) forgive(score int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.score = max(l.score-score, 0)
}

// lasting returns the text of the last lapse, if the fault lasts.
func (l *lapses) lasting() (text string, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last, l.score >= lastingScore && time.Since(l.lastAt) < noticeTime
}
