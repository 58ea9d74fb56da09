package outbox

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

func TestKeysExpire(t *testing.T) {
	t.Parallel()
	for _, r := range []*rig{newRig(t), newRigAfter(t, migrationOfFormat4)} {
		n, late := r.replica(), r.replica()
		start := time.Now()
		expectKept := func(after time.Duration, want string) {
			t.Helper()
			n.expireKeys(t.Context(), start.Add(after))
			got := r.exec(`select string_agg(substring(changes from 'ann|bob'), ' ' order by round)
				from tenantry_outbox.kept`)
			if got != want {
				t.Errorf("after %v, the outbox has the keys %q, want %q", after, got, want)
			}
		}
		r.exec("insert into prices values ('ann')")
		n.expect("*/price/ann")
		expectKept(0, "ann")
		r.exec("insert into prices values ('bob')")
		n.expect("*/price/bob")
		expectKept(30*time.Second, "ann bob")
		expectKept(time.Minute, "bob")
		expectKept(90*time.Second, "")
		late.expect("*/price")

		r.exec("insert into prices values ('cy')")
		n.expect("*/price/cy")
		late.expect("*/price/cy")
	}
}

// TestExpiryKeepsItsTimes has bursts of rounds, and a proof each second.
func TestExpiryKeepsItsTimes(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var e expiry
		var taken []time.Time // by round
		var statement time.Time
		gone := 0
		for second := range 600 {
			now := time.Unix(int64(second), 0)
			if second == 0 || second < 500 && random.IntN(1+int(seed)) == 0 {
				taken = append(taken, now)
			}
			old, isDue := e.due(position{fmt.Sprint(seed), int64(len(taken) - 1)}, now)
			if isDue {
				if now.Sub(taken[old.Round]) < keyLife || now.Sub(statement) < expiryStep ||
					int(old.Round) < gone {
					t.Fatalf("seed %d: round %d goes too early or twice, at %d s", seed, old.Round, second)
				}
				e.forget()
				gone = int(old.Round) + 1
				statement = now
			}
			if gone < len(taken) && now.Sub(taken[gone]) >= time.Minute {
				t.Fatalf("seed %d: round %d is still there at %d s", seed, gone, second)
			}
		}
	}
}
