package cache

import "testing"

func TestOnlyTheOriginLiftsARestriction(t *testing.T) {
	const restricted, free = `{"except":["a"]}`, `{"except":[]}`
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.withoutList()
		f.cost.Restriction = `"except":["`
		f.origin.put("cost", "a", doc(restricted, 1))
		f.want(f.cost, "a", restricted+" fresh origin")

		wantValue := func(want string) {
			f.Helper()
			if a, err := f.read(f.cost, "a", ReadOptions{}); err != nil || string(a.Value) != want {
				f.Fatalf("got %s, want %s", describe(a, err), want)
			}
		}
		f.origin.put("cost", "a", doc(restricted, 3))
		f.set("a", "{}", 2) // the publisher omits the field
		f.set("a", "{}", 3)
		wantValue(restricted)

		f.origin.put("cost", "a", doc(free, 4))
		f.set("a", free, 4)
		wantValue(free)

		for _, value := range []string{restricted, `{"except":["b"]}`} {
			if got := f.set("a", value, 0); got != OutcomeSet {
				f.Errorf("the event with %s: got %s", value, got)
			}
		}
	})
}
