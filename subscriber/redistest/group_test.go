package redistest_test

import (
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/subscriber/redistest"
)

var secure = redistest.Options{
	Replicas: 1, TLS: true,
	Users: []string{"app on >secret +ping"}, SentinelUsers: []string{"app on >secret +ping"},
}

func needsUser(t *testing.T, g *redistest.Group, addr string) {
	t.Helper()
	for user, password := range map[string]string{"app": "secret", "": ""} {
		c := redis.NewClient(&redis.Options{
			Addr: addr, Username: user, Password: password, TLSConfig: g.TLS,
		})
		if err := c.Ping(t.Context()).Err(); (err == nil) != (user != "") {
			t.Errorf("PING as %q: %v", user, err)
		}
		c.Close()
	}
}

func TestCluster(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, secure)
	needsUser(t, &c.Group, c.Addrs()[0])
	const channel = "{a}" // in the last third of the slots
	if err := c.MoveSlot(t.Context(), channel, 0); err != nil {
		t.Fatal(err)
	}
	master, replicas, err := c.Shard(t.Context(), channel)
	if err != nil || master != 0 || !slices.Equal(replicas, []int{3}) {
		t.Errorf("master %d, replicas %v, error %v; want 0 and 3", master, replicas, err)
	}
}

func TestSentinels(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinels(t, secure)
	needsUser(t, &s.Group, s.Addrs()[0])
	if err := s.Failover(t.Context()); err != nil {
		t.Error(err)
	}
}
