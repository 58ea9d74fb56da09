package shed

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestRoomOfTheNextWindow(t *testing.T) {
	const all, busy, calm = math.MaxInt64, lookWindow / 10, lookWindow * 9 / 10
	for name, tc := range map[string]struct {
		window        window
		reads, floods int64
		room          int64
		lasts         bool
	}{
		"spare time":             {window: window{idle: lookWindow / 2}, reads: 200, room: all},
		"busy with answers":      {window: window{idle: busy}, reads: 200},
		"busy with handshakes":   {window: window{idle: busy, entries: 20}, reads: 80, room: all},
		"busy with other work":   {window: window{idle: busy}, room: all},
		"few refusals":           {window: window{idle: busy, refusals: 4}, reads: 200},
		"many refusals":          {window: window{idle: busy, refusals: 5}, reads: 200, lasts: true},
		"a small flood":          {window: window{idle: calm}, reads: 200, floods: 50, room: all},
		"a flood":                {window: window{idle: calm}, reads: 200, floods: 51, room: 4},
		"a flood with some load": {window: window{idle: lookWindow / 2}, reads: 200, floods: 51},
	} {
		t.Run(name, func(t *testing.T) {
			c := New(nil)
			s := selection{door: &door{congestion: c}, window: tc.window}
			s.window.start.time = time.Now()
			s.judge(moment{s.window.start.time.Add(lookWindow), tc.reads, tc.floods})
			if lasts := c.end.Load() != 0; s.room != tc.room || lasts != tc.lasts {
				t.Errorf("room for %d, congested: %v", s.room, lasts)
			}
		})
	}
}

// Each of these has let ten late connections in within 100 ms.
func TestBurstIsNoPeak(t *testing.T) {
	for name, tc := range map[string]struct {
		before, now int
		isHopeless  bool
	}{
		"a long queue shrinks": {4000, 3999, false},
		"a short queue grows":  {10, 100, false},
		"a long queue grows":   {300, 400, true},
		"a queue stays full":   {4096, 4096, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := lateness{count: 10, since: time.Now().Add(-100 * time.Millisecond), queued: tc.before}
				if l.isHopeless(tc.now) != tc.isHopeless {
					t.Errorf("hopeless: %v", !tc.isHopeless)
				}
			})
		})
	}
}
