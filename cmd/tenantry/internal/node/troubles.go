package node

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Readiness implements [rpc.Readiness]. It is the one source of the node's troubles: /readyz, the
// list of members, the console, and the log repeat its texts.
func (n *Node) Readiness() (ready bool, reasons, degraded []string) {
	return n.readiness(func(texts []string) []string { return texts })
}

// PublicReadiness implements [rpc.Readiness].
func (n *Node) PublicReadiness() (ready bool, reasons, degraded []string) {
	return n.readiness(withoutDetails)
}

// readiness passes each text that may quote the origin through show. PostgreSQL quotes rows in its
// errors, and those of a service have keys and parts of documents.
func (n *Node) readiness(show func([]string) []string) (ready bool, reasons, degraded []string) {
	if n.settings.Load().cfg.IsDev && !n.shard.Leaving() { // it has nothing to wait for
		return true, nil, n.gatewayTrouble()
	}
	ready, reasons, degraded = n.role.readiness()
	if !n.auth.Ready() { // it cannot verify tokens
		ready, reasons = false, append(reasons, "the keys of auth.jwt.jwks are not available yet")
	}
	if n.database != nil && !n.databaseIsWarm.Load() {
		ready, reasons = false, append(reasons, "connecting to the database")
	}
	unreadable := n.unreadable.get() // they keep the node out of the ring
	reasons = append(reasons, show(unreadable)...)
	mayBeUntested := n.member != nil && len(unreadable) == 0 // a member starts without its database
	if err := n.mislabeled(); err != nil && mayBeUntested {
		ready = false
		reasons = append(reasons, err.Error())
	}
	if text, isInGrace := n.describeIsolation(); isInGrace {
		degraded = append(degraded, text)
	} else if text != "" {
		ready = false
		reasons = append(reasons, text)
	}
	if n.changes != nil {
		degraded = append(degraded, show(n.changes.Degraded())...)
	}
	// A lack of CPU time comes first, because it may be the cause of the others.
	return ready, reasons, slices.Concat(n.cpu.degraded(), degraded, n.overload(),
		n.refusals.degraded(), n.gatewayTrouble(), show(n.queryFailures.get()),
		show(n.keptKinds.get()), show(n.origin.Degraded()))
}

// errorCode matches the parts of a detail that help, and tell nothing about the data.
var errorCode = regexp.MustCompile(`SQLSTATE [0-9A-Z]{5}|status \d{3}\b`)

// withoutDetails ends each text at its cause, which is all before the first colon.
func withoutDetails(texts []string) (public []string) {
	for _, text := range texts {
		cause, detail, ok := strings.Cut(text, ": ")
		if ok && text != errNoPlans.Error() { // its colon is a part of the advice
			text = cause + ": the log has the details"
			if code := errorCode.FindString(detail); code != "" {
				text += " (" + code + ")"
			}
		}
		public = append(public, text)
	}
	return public
}

// troubles holds texts for /readyz. It is safe for concurrent use.
type troubles struct{ texts atomic.Pointer[[]string] }

func (t *troubles) set(texts ...string) { t.texts.Store(&texts) }

func (t *troubles) get() []string {
	if texts := t.texts.Load(); texts != nil {
		return *texts
	}
	return nil
}

// troubleInterval is the time between two looks at the troubles. The log has those that last.
const troubleInterval = 2 * time.Second

// logTroubles logs when a text of [Node.Readiness] appears and when it goes, until ctx ends.
func (n *Node) logTroubles(ctx context.Context) error {
	if n.settings.Load().cfg.IsDev { // it speaks to a developer, in its own words
		return nil
	}
	looks := make(map[string]int) // in a row, by cause
	hasStarted := false
	poll(ctx, troubleInterval, func() bool {
		ready, reasons, degraded := n.Readiness()
		hasStarted = hasStarted || ready
		if !hasStarted { // the start logs what it waits for
			reasons = nil
		}
		next := make(map[string]int)
		for _, text := range slices.Concat(reasons, degraded) {
			cause := causeOf(text)
			if next[cause] == 0 && looks[cause] == 1 {
				n.log.Warn("node is in trouble", "error", text, "ready", ready)
			}
			next[cause] = looks[cause] + 1
		}
		for cause, count := range looks {
			if count > 1 && next[cause] == 0 {
				n.log.Info("trouble is over", "reason", cause, "ready", ready)
			}
		}
		looks = next
		return n.shard.Leaving()
	})
	return nil
}

var loneNumber = regexp.MustCompile(` \d+ `)

// causeOf returns the part of a text that stays the same while its trouble lasts.
func causeOf(text string) string {
	cause, _, _ := strings.Cut(text, ": ")
	return loneNumber.ReplaceAllString(cause, " ")
}
