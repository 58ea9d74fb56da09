package cache

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestPlainForm(t *testing.T) {
	for name, want := range map[string]string{
		"acme": "acme", "ACME": "acme", "org_2AbC": "org_2abc", "007": "7", "700": "700", "0": "0",
		"000": "0", "007a": "007a", "ÄNN": "änn", "": "",
	} {
		if got := PlainForm(name); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.StringMatching(`[0-9aA-]{0,6}`).Draw(t, "name")
		plain := PlainForm(name)
		if PlainForm(plain) != plain || PlainForm(strings.ToUpper(name)) != plain {
			t.Fatalf("%q has more than one plain form", name)
		}
	})
}

func TestEventReachesOtherSpellingsOfItsKey(t *testing.T) {
	for asked, announced := range map[string]string{
		"ANN": "ann", "aNn": "ann", "007": "7", "ann": "Ann",
	} {
		inBubble(t, nil, func(f *fixture) {
			for round := range 3 { // the first event builds the index, and the others find it
				value := fmt.Sprint(round)
				f.origin.put("user", asked, doc(value, 0))
				f.want(f.user, asked, value+" fresh origin")
				f.want(f.user, asked, value+" fresh memory")
				f.invalidate(f.user, announced, 0)
			}
		})
	}
}

func TestEventGivesOtherSpellingsNoValue(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "A", doc("1", 1))
		f.origin.put("cost", "a", doc("2", 1))
		f.load()
		f.origin.put("cost", "a", doc("3", 9))
		f.set("a", "3", 9)
		f.want(f.cost, "A", "1 fresh origin")
	})
}

func TestEventBeatsReadOfOtherSpelling(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("user", "ANN", doc(`"old"`, 0))
		f.origin.delay(50 * time.Millisecond)
		var reads sync.WaitGroup
		reads.Go(func() { f.want(f.user, "ANN", `"old" fresh origin`) })
		time.Sleep(25 * time.Millisecond)
		f.origin.put("user", "ANN", doc(`"new"`, 0))
		f.invalidate(f.user, "ann", 0)
		reads.Wait()
		f.want(f.user, "ANN", `"new" fresh origin`)
	})
}

func TestOtherSpellingIsReadAgainFromLateOrigin(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.prove(2 * testMaxLag) // past the second reads of a new tenant
		f.origin.put("user", "ANN", doc(`"old"`, 0))
		f.invalidate(f.user, "ann", 0)
		f.want(f.user, "ANN", `"old" fresh origin`)
		f.prove(time.Second)
		f.origin.put("user", "ANN", doc(`"new"`, 0))
		f.prove(promisedBound)
		if a, err := f.read(f.user, "ANN", ReadOptions{}); string(a.Value) != `"new"` {
			f.Errorf("got %s", describe(a, err))
		}
	})
}

func TestKeysWithCapitalsNeedNoIndex(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		for _, key := range []string{"user_2AbC", "user_2abC"} {
			f.origin.put("user", key, doc("1", 0))
			f.want(f.user, key, "1 fresh origin")
		}
		f.invalidate(f.user, "user_2AbC", 0)
		f.want(f.user, "user_2abC", "1 fresh memory")
		if index := f.tenant.stores.get(f.user).spellings(); index.bytes != 0 {
			f.Errorf("the store has an index of %d bytes", index.bytes)
		}
	})
}

func TestIndexOfSpellingsIsBounded(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("user", "ANN", doc("1", 0))
		for range 100 {
			_, _ = f.read(f.user, "ANN", ReadOptions{HasMaxAge: true})
			f.invalidate(f.user, "bob", 0)
			if keys := f.tenant.stores.get(f.user).spellings().added; keys > 5 {
				f.Fatalf("the index has %d keys for one entry", keys)
			}
		}
	})
}
