package history

// Definitions is a set of definitions of costs and balances. Both give the same verdicts, but a
// cost of one and a balance of the other do not.
type Definitions uint8

// The definitions. A run begins with Plain.
const (
	Plain  Definitions = 1 << iota // an amount is the number of its commit
	Scaled                         // an amount is that number times Scale
	Mixed  = Plain | Scaled
)

// Scale exceeds each plain amount, so an amount shows its definition.
const Scale = 1_000_000_000

// String returns the name for histories.
func (d Definitions) String() string {
	return [...]string{"no", "plain", "scaled", "plain and scaled"}[d]
}

// Unscale returns the plain form of an answered amount, and adds its definition to the read.
func (r *Read) Unscale(amount uint64) uint32 {
	switch {
	case amount == 0:
	case amount%Scale == 0:
		r.Definitions |= Scaled
		amount /= Scale
	default:
		r.Definitions |= Plain
	}
	return uint32(amount)
}

// WholeCluster takes the place of a node's index. Its change lasts from the first node to the last.
const WholeCluster = -1

// redefinition is the time in which a node changes its definition.
type redefinition struct {
	node       int
	to         Definitions
	start, end Time
}

// Redefine records that a node gets a definition before the returned function is called.
func (l *Log) Redefine(node int, to Definitions) (done func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := len(l.redefinitions)
	l.redefinitions = append(l.redefinitions, redefinition{node, to, l.Now(), Never})
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.redefinitions[at].end = l.Now()
	}
}

// DefinitionsOf returns the definitions that a node may have had from one time to another.
func (l *Log) DefinitionsOf(node int, from, to Time) Definitions {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := Plain
	for _, r := range l.redefinitions {
		switch {
		case r.node != node:
		case r.end < from:
			all = r.to
		case r.start <= to:
			all |= r.to
		}
	}
	return all
}
