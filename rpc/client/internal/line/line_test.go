package line

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

type call struct{ lateAt time.Time }

func (c *call) LateAt() time.Time { return c.lateAt }

func TestOldestTimelyOrNewest(t *testing.T) {
	random, now := rand.New(rand.NewPCG(1, 2)), time.Now()
	var l Line[*call]
	var want []*call // in the order of arrival
	for range 20_000 {
		now = now.Add(time.Duration(random.IntN(10)) * time.Millisecond)
		switch n := random.IntN(100); {
		case n < 52 || len(want) == 0:
			want = append(want, &call{now.Add(time.Duration(random.IntN(200)) * time.Millisecond)})
			l.Push(want[len(want)-1])
		case n < 54:
			i := random.IntN(len(want))
			if got := l.Remove(func(c *call) bool { return c == want[i] }); !slices.Equal(got, want[i:i+1]) {
				t.Fatalf("removed %v, want call %d", got, i)
			}
			want = slices.Delete(want, i, i+1)
		default:
			i := slices.IndexFunc(want, func(c *call) bool { return now.Before(c.lateAt) })
			if i < 0 {
				i = len(want) - 1
			}
			if got := slices.Index(want, l.Pop(now)); got != i {
				t.Fatalf("got call %d of %d, want %d", got, len(want), i)
			}
			want = slices.Delete(want, i, i+1)
		}
		if l.Len() != len(want) {
			t.Fatalf("%d calls, want %d", l.Len(), len(want))
		}
	}
}
