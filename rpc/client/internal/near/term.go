package near

import (
	"encoding/binary"
	"time"
)

// term is the time in which a copy counts.
type term struct {
	verified Instant
	life     time.Duration // the age at which the copy ends
}

const termBytes = 3 * 8

// termOf returns the term of a copy that has an age at an instant, and may be kept from then on.
func termOf(since Instant, age, keep time.Duration) term {
	return term{Instant{since.monotonic - age, since.wall - age}, age + keep}
}

func milliseconds(n uint32) time.Duration { return time.Duration(n) * time.Millisecond }

// age returns the time since the value was last verified, and whether the copy has not expired.
func (t term) age(now Instant) (_ time.Duration, counts bool) {
	age := max(0, now.Sub(t.verified))
	return age, age < t.life
}

// left returns the rest of the term. It is negative after the end.
func (t term) left(now Instant) time.Duration {
	age, _ := t.age(now)
	return t.life - age
}

// put writes the term to the start of a head.
func (t term) put(h []byte) {
	binary.LittleEndian.PutUint64(h, uint64(t.verified.monotonic))
	binary.LittleEndian.PutUint64(h[8:], uint64(t.verified.wall))
	binary.LittleEndian.PutUint64(h[16:], uint64(t.life))
}

func (h head) term() term {
	b := []byte(h[:termBytes])
	return term{
		verified: Instant{
			time.Duration(binary.LittleEndian.Uint64(b)), time.Duration(binary.LittleEndian.Uint64(b[8:])),
		},
		life: time.Duration(binary.LittleEndian.Uint64(b[16:])),
	}
}
