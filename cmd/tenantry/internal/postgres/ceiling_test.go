package postgres_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

func TestCeilingFollowsTheServersLimit(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	hosttest.Must(t, server.Exec("postgres", hosttest.Schema))
	url := server.URL("node", "postgres")
	for _, tt := range []struct {
		limit        int // of the role; max_connections is 100
		followsLimit bool
		want         int
	}{{-1, true, 8}, {50, true, 5}, {20, true, 2}, {5, true, 2}, {20, false, 8}} {
		sql := fmt.Sprint("alter role node connection limit ", tt.limit)
		hosttest.Must(t, server.Exec("postgres", sql))
		pool, err := postgres.Open(postgres.Settings{
			Source:      func() (string, string, error) { return url, "", nil },
			Connections: 8, FollowsLimit: tt.followsLimit, Timeout: time.Minute,
		})
		hosttest.Must(t, err)
		hosttest.Must(t, pool.Ping(t.Context()))
		if got := pool.Usable(); got != tt.want {
			t.Errorf("%+v: %d connections are usable", tt, got)
		}
		pool.Close()
	}
}
