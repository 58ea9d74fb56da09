package peers

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/shard"
)

// probe runs a prober. Change may alter the members before.
func (c *cluster) probe(change func(*cluster)) *Prober {
	for i := range c.owners {
		c.owners[i].Ready = true
	}
	change(c)
	p := NewProber(c.Peers, func() []shard.Peer { return c.owners })
	go p.Run(c.t.Context())
	return p
}

func TestProberFindsFaultsWithoutReads(t *testing.T) {
	refuse := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
	})
	for want, fault := range map[string]func(*cluster){
		"peer o2 is unreachable at http://o2": func(c *cluster) { c.nodes[1].Kill() },
		"deadline_exceeded":                   func(c *cluster) { c.nodes[1].Freeze() },
		"unauthenticated":                     func(c *cluster) { c.nodes[1].handler = refuse },
		"node o1 answers there":               func(c *cluster) { c.owners[1].URL = "http://o1" },
		"upgrade it to release 0.8.0":         func(c *cluster) { c.nodes[1].isTooOld = true },
	} {
		inBubble(t, 3, func(t *testing.T, c *cluster) {
			p := c.probe(fault)
			sleep(t.Context(), 5500*time.Millisecond)
			if got := p.Unreachable(); len(got) != 1 || !strings.Contains(got[0], want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestProberFollowsChanges(t *testing.T) {
	inBubble(t, 21, func(t *testing.T, c *cluster) {
		p := c.probe(func(c *cluster) { c.owners[20].Ready = false; c.nodes[20].Kill() })
		after := func(d time.Duration, want int) {
			t.Helper()
			if sleep(t.Context(), d); len(p.Unreachable()) != want {
				t.Errorf("got %q, want %d", p.Unreachable(), want)
			}
		}
		after(21500*time.Millisecond, 0)
		if n := len(c.nodes[5].takeCalls()); n != 2 {
			t.Errorf("%d probes of a healthy member, want one at the start and one in turn", n)
		}
		c.nodes[0].Kill()
		c.get(t.Context()) // a failed read is a reason to probe out of turn
		after(time.Second, 0)
		after(time.Second, 1)
		c.nodes[0].Work(transit)
		after(time.Second, 0)
		c.nodes[1].Kill()
		after(21*time.Second, 1)
	})
}

func TestProberCallsAllIfNoneAnswers(t *testing.T) {
	inBubble(t, 21, func(t *testing.T, c *cluster) {
		p := c.probe(func(*cluster) {})
		sleep(t.Context(), 3500*time.Millisecond)
		for _, n := range c.nodes {
			n.Freeze()
		}
		sleep(t.Context(), 7*time.Second)
		if got := p.Unreachable(); len(got) != 21 || !p.IsUnreachable("o21") {
			t.Errorf("got %q, want all members", got)
		}
	})
}
