package subscriber

import (
	"strings"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// A note is a short text for all subscribers on the bus. It travels at the end of a mark, so it
// needs no further right. The first connection carries all notes: on a sharded bus, only its marks
// have the same channel everywhere.

const (
	// noteStart separates the token of a mark from its note.
	noteStart = " "
	// maxUnsentNotes and maxUnreadNotes limit the notes that wait. Later ones are lost.
	maxUnsentNotes, maxUnreadNotes = 4, 1024
)

// SendNote sends up to 37 bytes to [Subscriber.Notes] of all subscribers on the bus, this one too.
// It does not wait. The note may be lost, and always is if the server does not permit marks.
func (s *Subscriber) SendNote(note string) {
	select {
	case s.unsentNotes <- note:
		wakeup.Poke(s.conns[0].echoDue)
	default:
	}
}

// Notes returns the channel of the notes that arrive. It is never closed.
func (s *Subscriber) Notes() <-chan string { return s.unreadNotes }

// nextNote returns the end of the attachment's next mark, or "". Notes wait for the subscription,
// so that the attachment gets the answers.
func (a *attachment) nextNote() string {
	if a.id != 0 || a.beatState.Load() != beatSubscribed {
		return ""
	}
	select {
	case note := <-a.unsentNotes:
		if len(a.unsentNotes) > 0 {
			wakeup.Poke(a.echoDue)
		}
		return noteStart + note
	default:
		return ""
	}
}

// passNote passes on the note of a mark, if it has one.
func (a *attachment) passNote(mark string) {
	if _, note, ok := strings.Cut(mark, noteStart); ok && a.id == 0 {
		select {
		case a.unreadNotes <- note:
		default:
		}
	}
}
