package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// source marks each forbidden sleep with FOUND.
const source = `package p

func TestForms(t *testing.T) {
	time.Sleep(1) // FOUND
	<-time.After(1) // FOUND
	_ = <-(time.After(1)) // FOUND
	<-time.NewTimer(1).C // FOUND
	for ; !done(); <-time.Tick(1) {} // FOUND
	if <-time.After(1); done() {} // FOUND
	go func() { <-time.After(1) }() // FOUND
	select {
	case <-time.After(1): // FOUND
	}
	select {
	case <-ready:
		<-time.After(1) // FOUND
	case <-time.After(1):
	}
	<-time.After(1) // sleep: it has a reason
	<-time.After(1) // sleep: ` + `
	// time.Sleep(1)
}

func TestBubble(t *testing.T) {
	inBubble(t, func() { time.Sleep(1); shared(); virtual() })
	<-time.After(1) // FOUND
	t.Run("real", func(t *testing.T) { <-time.After(1) }) // FOUND
}

func TestHelpers(t *testing.T) { shared(); serve(new(fake)); newRig().wait() }

func BenchmarkRest(b *testing.B) { <-time.After(1) }

func inBubble(t *testing.T, f func()) { synctest.Test(t, func(*testing.T) { f() }) }

func virtual() { time.Sleep(1) }

func shared() { <-time.After(1) } // FOUND

type fake struct{}

func (*fake) ServeHTTP() { time.Sleep(1) } // FOUND

type rig struct{ *testing.T }

func newRig() *rig { return new(rig) }

func (*rig) wait() { time.Sleep(1) } // FOUND

func (*rig) unused() { time.Sleep(1) }
`

func TestCheck(t *testing.T) {
	var want []string
	for i, line := range strings.Split(source, "\n") {
		if strings.HasSuffix(line, "FOUND") || strings.HasSuffix(line, excuse) {
			want = append(want, fmt.Sprint("p/p_test.go:", i+1))
		}
	}
	slices.Sort(want)
	got, err := check(fstest.MapFS{"p/p_test.go": {Data: []byte(source)}})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
