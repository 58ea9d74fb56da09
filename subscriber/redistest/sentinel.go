package redistest

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"
)

// MasterName is the name of the master at all sentinels.
const MasterName = "main"

// Sentinels are three sentinels with a master and its replicas.
type Sentinels struct {
	Group
	SentinelAdmin

	// Sentinels are the processes of the sentinels.
	Sentinels []*Server
}

// StartSentinels starts servers and sentinels, and waits until a failover is possible. That takes a
// few seconds.
func StartSentinels(t testing.TB, o Options) *Sentinels {
	t.Helper()
	s := &Sentinels{Group: newGroup(t, &o)}
	s.addServer("", o.Users)
	port := s.Servers[0].port
	for range o.Replicas {
		s.addServer("replicaof 127.0.0.1 "+port+"\n", o.Users)
	}
	s.ServerClients = clients(s.Servers)
	_, err := s.Await(t.Context()) // sentinels look for new replicas only every 10 s
	s.must(err)
	config := fmt.Sprintf(`sentinel monitor %s 127.0.0.1 %s 2
sentinel down-after-milliseconds %[1]s %[3]d
sentinel failover-timeout %[1]s 5000
`, MasterName, port, o.FailAfter.Milliseconds())
	if s.Password != "" {
		config += fmt.Sprintf("sentinel auth-pass %s %s\n", MasterName, s.Password)
	}
	for range 3 {
		s.Sentinels = append(s.Sentinels, s.start(config, o.SentinelUsers, "--sentinel"))
	}
	s.SentinelClients = clients(s.Sentinels)
	_, err = s.Await(t.Context())
	s.must(err)
	return s
}

// Addrs returns the addresses of the sentinels.
func (s *Sentinels) Addrs() []string { return addrs(s.Sentinels) }

// SentinelAdmin administers sentinels and their servers through a client of each. Its methods wait
// for up to a minute.
type SentinelAdmin struct {
	ServerClients, SentinelClients []*redis.Client
}

// Await waits until there is one master that all replicas follow, and until each sentinel knows all
// others and all servers. It returns the index of the master.
func (a *SentinelAdmin) Await(ctx context.Context) (master int, err error) {
	err = eventually(ctx, func() error {
		var masters []int
		for i, server := range a.ServerClients {
			if is, err := follows(ctx, server); err != nil {
				return err
			} else if is {
				masters = append(masters, i)
			}
		}
		if len(masters) != 1 {
			return fmt.Errorf("the masters are %v, want one", masters)
		}
		master = masters[0]
		return a.watched(ctx, a.ServerClients[master].InfoMap(ctx, "server").Item("Server", "run_id"))
	})
	return master, err
}

// watched returns an error unless all sentinels watch the master with the given run ID.
func (a *SentinelAdmin) watched(ctx context.Context, id string) error {
	for i, sentinel := range a.SentinelClients {
		state := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", MasterName)
		if err := sentinel.Process(ctx, state); err != nil {
			return err
		}
		for key, want := range map[string]string{
			"runid": id, "flags": "master", "num-slaves": strconv.Itoa(len(a.ServerClients) - 1),
			"num-other-sentinels": strconv.Itoa(len(a.SentinelClients) - 1),
		} {
			if got := state.Val()[key]; got != want {
				return fmt.Errorf("sentinel %d has %s %s, want %s", i, key, got, want)
			}
		}
	}
	return nil
}

// Failover begins a planned failover. The old master remains a master for about 10 s.
func (a *SentinelAdmin) Failover(ctx context.Context) error {
	return eventually(ctx, func() error {
		return a.SentinelClients[0].Do(ctx, "SENTINEL", "FAILOVER", MasterName).Err()
	})
}
