package subscriber

import (
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// No mark puts the doubt off by more than its delay, or brings it forward.
func FuzzAdopt(f *testing.F) {
	for _, mark := range []string{
		"", "T", "T+", "T+0", "T+60000", "T+60001", "T+-1", "T++5", "T note+5", "T+9223372036854775807",
	} {
		f.Add(mark)
	}
	f.Fuzz(func(t *testing.T, mark string) {
		var s secondDoubt
		began := time.Now()
		s.adopt(mark)
		due := s.dueAt()
		isInRange := !due.Before(began) && time.Until(due) <= secondDoubtDelay
		if !due.IsZero() && !isInRange {
			t.Errorf("the doubt is due in %v", time.Until(due))
		}

		s.schedule()
		scheduled := s.dueAt()
		s.adopt(mark)
		if s.dueAt().Before(scheduled) {
			t.Error("the mark has brought the doubt forward")
		}
	})
}

// Nodes see moves at any time, and exchange a mark each second. The delays of the marks do not
// add up, so each node doubts about a minute after the last move.
func TestMarksSpreadTheSecondDoubtAndEnd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			nodes := make([]secondDoubt, rapid.IntRange(2, 5).Draw(t, "nodes"))
			anyNode := rapid.IntRange(0, len(nodes)-1)
			sendMark := func(from *secondDoubt) {
				mark := token() + from.announcement()
				time.Sleep(time.Duration(rapid.IntRange(1, 300).Draw(t, "delay")) * time.Millisecond)
				for i := range nodes {
					nodes[i].adopt(mark)
				}
				time.Sleep(time.Second)
			}
			var moved time.Time
			for range rapid.IntRange(1, 4).Draw(t, "moves") {
				witness := &nodes[anyNode.Draw(t, "witness")]
				moved = time.Now()
				witness.schedule()
				sendMark(witness)
				for range rapid.IntRange(0, 80).Draw(t, "marks") {
					sendMark(&nodes[anyNode.Draw(t, "sender")])
				}
			}
			for time.Since(moved) < 2*secondDoubtDelay {
				sendMark(&nodes[anyNode.Draw(t, "sender")])
			}
			for i := range nodes {
				after := nodes[i].dueAt().Sub(moved)
				if (after - secondDoubtDelay).Abs() > 2*sameMove {
					t.Errorf("node %d doubts %v after the last move", i, after)
				}
			}
		})
	})
}

// The subscriber gets its own announcements too.
func TestAnnouncedDoubtComesOnce(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		synctest.Wait()
		b.send("crm:~mark", token()+dueStart+"30000")
		time.Sleep(29 * time.Second)
		if n := r.count("doubt"); n != 0 || !s.Status()[0].DoubtDue {
			t.Errorf("%d doubts before the time, status %+v", n, s.Status())
		}
		time.Sleep(10 * time.Minute)
		if n := r.count("doubt"); n != 1 || s.Status()[0].DoubtDue {
			t.Errorf("%d doubts, want 1, status %+v", n, s.Status())
		}
	})
}

// A reconnect would lose the events of its gap. The reads after the doubt do not make up for them
// if the origin is late.
func TestSecondDoubtLosesNoEvent(t *testing.T) {
	bubble(t, Config{}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Follow("a")
		synctest.Wait()
		b.send("crm:~mark", token()+dueStart+"1000")
		const events = 3000
		for range events {
			b.send("crm:a:roles", `{"data":{"key":"k"}}`)
			time.Sleep(time.Millisecond)
		}
		synctest.Wait()
		for line, want := range map[string]int{"event": events, "doubt topology": 1, "confirmed": 1} {
			if got := r.count(line); got != want {
				t.Errorf("%s: %d times, want %d", line, got, want)
			}
		}
	})
}
