package proxy_test

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestOnlyRemainingSubscriptionsAreLost(t *testing.T) {
	for name, prefix := range map[string]string{"plain": "", "sharded": "s"} {
		t.Run(name, func(t *testing.T) {
			p, _ := start(t)
			var got []string
			p.Observe(func(tenant string) func(bool) {
				got = append(got, tenant+" begins")
				return func(isLost bool) { got = append(got, fmt.Sprint(tenant, " is lost: ", isLost)) }
			})
			bus := dial(t, p)
			push := func(word, channel string) {
				word = prefix + word
				frame := fmt.Sprintf(">3\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n:1\r\n",
					len(word), word, len(channel), channel)
				if echoed := sends(bus, frame, long); echoed != frame {
					t.Fatalf("got %q, want %q", echoed, frame)
				}
			}
			push("subscribe", "crm:a:role")
			push("subscribe", "crm:a:cost")
			push("subscribe", "crm:{b}:role")
			push("message", "crm:c:role")
			push("unsubscribe", "crm:a:role")
			push("unsubscribe", "crm:a:cost")
			p.Close()
			want := []string{"a begins", "b begins", "a is lost: false", "b is lost: true"}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}
