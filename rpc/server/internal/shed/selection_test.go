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

func TestBurstIsNoPeak(t *testing.T) {
	const short, long = burstTime / 2, burstTime
	for name, tc := range map[string]struct {
		lasted                 time.Duration // for 100 late connections
		before, now            int
		hasLeavers, isHopeless bool
	}{
		"a long queue shrinks":        {lasted: long, before: 4000, now: 3999, hasLeavers: true},
		"a short queue grows":         {lasted: long, before: 10, now: 100},
		"its callers give up":         {long, 10, 100, true, true},
		"a long queue grows":          {long, 300, 400, false, true},
		"a burst still arrives":       {lasted: short, before: 300, now: burstConns, hasLeavers: true},
		"more than a burst arrives":   {short, 300, burstConns + 1, false, true},
		"a fast node gets as much":    {lasted: short / 10, before: 300, now: 4000},
		"the system's queue was full": {short, 4096, 4096, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := lateness{100, time.Now().Add(-tc.lasted), tc.before, tc.hasLeavers}
				if l.isHopeless(tc.now) != tc.isHopeless {
					t.Errorf("hopeless: %v", !tc.isHopeless)
				}
			})
		})
	}
}
