package shard

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Findings come at any time, and their verdicts take a while. Each is followed by a verification
// of its kind, and those keep their pause and their rate.
func TestVerifierForgetsNoFindingAndKeepsItsRate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			verified := make(map[tenantKind][]time.Time)
			perPass := make(map[time.Time]int)
			v := newVerifier(func(k tenantKind) {
				verified[k] = append(verified[k], time.Now())
				perPass[time.Now()]++
			})
			ctx, cancel := context.WithCancel(context.Background())
			var running sync.WaitGroup
			running.Go(func() { v.run(ctx) })
			seconds := func(most int, label string) time.Duration {
				return time.Duration(rapid.IntRange(0, most).Draw(t, label)) * time.Second
			}
			lastFound := make(map[tenantKind]time.Time)
			time.Sleep(verifyInterval / 2)
			for range rapid.IntRange(1, 20).Draw(t, "rounds") {
				foundAt := time.Now()
				time.Sleep(seconds(15, "verdict"))
				for tenant := range rapid.IntRange(1, 3*maxVerifications).Draw(t, "tenants") {
					k := tenantKind{fmt.Sprint(tenant), "role"}
					v.add(k, foundAt)
					lastFound[k] = foundAt
				}
				time.Sleep(seconds(90, "pause"))
			}
			time.Sleep(verifyPause + 4*verifyInterval)
			cancel()
			running.Wait()

			for k, foundAt := range lastFound {
				times := verified[k]
				if !slices.ContainsFunc(times, foundAt.Before) {
					t.Errorf("%v: found at %v, verified at %v", k, foundAt, times)
				}
				for i := 1; i < len(times); i++ {
					if pause := times[i].Sub(times[i-1]); pause < verifyPause {
						t.Errorf("%v: verified again after %v", k, pause)
					}
				}
			}
			for _, n := range perPass {
				if n > maxVerifications {
					t.Errorf("%d verifications at once", n)
				}
			}
		})
	})
}
