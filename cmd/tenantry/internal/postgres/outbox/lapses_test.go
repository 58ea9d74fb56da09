package outbox

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"pgregory.net/rapid"
)

// slowPublisher publishes each round in some time, with an error that may be nil.
type slowPublisher struct {
	takes time.Duration
	err   error
}

func (p *slowPublisher) Publish(ctx context.Context, _ map[string][]byte, _ []byte) error {
	select {
	case <-time.After(p.takes):
		return p.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func relayTo(t *testing.T, p *slowPublisher) *Follower {
	t.Helper()
	f := New(Config{ProofTTL: 3 * time.Second, Publisher: p, Logger: slog.New(slog.DiscardHandler)})
	f.SetBus(new(fakeBus))
	f.SetKinds(parseKinds(t, appKinds))
	return f
}

func isDegradedBy(f *Follower, text string) bool {
	return strings.Contains(strings.Join(f.Degraded(), "\n"), text)
}

func TestOnlyLastingFailuresToPublishDegrade(t *testing.T) {
	for _, tt := range []struct {
		name   string
		rounds string // x fails, o succeeds, and _ is a minute without a round
		want   bool
	}{
		{"one miss", "oox", false},
		{"two misses", "xx", false},
		{"rare misses", "xooxooxooxoox", false},
		{"misses far apart", "x_x_x", false},
		{"three in a row", "oxxx", true},
		{"every second round", "xoxoxoxox", true},
		{"repaired", "xxxxxxxxxxooo", false},
		{"long ago", "xxxx_", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := new(slowPublisher)
			f := relayTo(t, p)
			for _, step := range tt.rounds {
				if step == '_' {
					time.Sleep(noticeTime)
					continue
				}
				p.err = map[rune]error{'x': errors.New("NOPERM")}[step]
				f.publish(t.Context(), new(round))
			}
			if got := isDegradedBy(f, "cannot publish a round"); got != tt.want {
				t.Errorf("%s: /readyz says %q", tt.name, f.Degraded())
			}
			got := testutil.ToFloat64(f.metrics.unpublished)
			if want := strings.Count(tt.rounds, "x"); got != float64(want) {
				t.Errorf("%s: %v unpublished rounds, want %d", tt.name, got, want)
			}
		})
	}
}

func TestSlowRoundOutlastsTheWaitOfItsProof(t *testing.T) {
	for takes, wantFailures := range map[time.Duration]float64{2 * time.Second: 0, time.Hour: 1} {
		synctest.Test(t, func(t *testing.T) {
			f := relayTo(t, &slowPublisher{takes: takes})
			start := time.Now()
			f.publish(t.Context(), new(round))
			if waited := time.Since(start); waited != f.interval() {
				t.Errorf("the proof waits %v, want %v", waited, f.interval())
			}
			f.relay.publishing.Wait()
			got := testutil.ToFloat64(f.metrics.unpublished)
			if took := time.Since(start); got != wantFailures || took > f.cfg.ProofTTL {
				t.Errorf("a round of %v: %v failures after %v, want %v", takes, got, took, wantFailures)
			}
		})
	}
}

func TestLateRoundsAreNoSignOfAnotherCluster(t *testing.T) {
	f := relayTo(t, nil)
	for round := range int64(20) {
		f.ended.miss(position{"epoch", round})
		if isDegradedBy(f, "another Redis") {
			t.Fatalf("after round %d, /readyz says %q", round, f.Degraded())
		}
		f.ended.add(position{"epoch", round - 1}, "exact") // after the next one was missed too
	}
}

// Whatever has happened before, three lapses begin a lasting fault, and three successes end it.
func TestLapsesFollowTheLastRounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l lapses
		history := rapid.StringMatching(`[xo]*(xxx|ooo)`).Draw(t, "rounds")
		for _, step := range history {
			if step == 'x' {
				l.report("a fault")
			} else {
				l.forgive(1)
			}
		}
		if _, lasts := l.lasting(); lasts != strings.HasSuffix(history, "x") {
			t.Fatalf("after %s, the fault lasts: %v", history, lasts)
		}
	})
}
