package measure

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/client"
)

const directory = "_directory"

// keyScale shrinks the numbers of keys and the memory for them alike.
func keyScale(n int) int { return testsize.Choose(n/20, n) }

func allKeys() int { return keyScale(1_000_000) }

const keysSchema = `
	create extension pg_stat_statements;
	create table members (org int, user_id text, primary key (org, user_id));
	insert into members values (1, 'ann');
	create table api_keys as
		select id, 1 as org, encode(sha256(id::text::bytea), 'hex') as hash
		from generate_series(1, %d) id;
	create unique index on api_keys (hash);
	analyze`

const keysConfig = `
kinds:
  preset: postgres
  overrides:
    role: {items: {owner: {permissions: ["*"]}}}
    user-status:
      postgres:
        query: |
          select m.org as tenant, m.user_id as key, 'active' as status, array['owner'] as roles
          from members m
        tables: {members: {tenant: changed.org, key: changed.user_id}}
    api-key:
      class: reference
      ttl: 1h
      postgres:
        query: select '_directory' as tenant, k.hash as key, k.id, k.org from api_keys k
        tables: {api_keys: {tenant: "'_directory'", key: changed.hash}}
`

// BenchmarkWrongKeys floods a directory of API keys with wrong ones, under the default limits. It
// counts the statements for them, and the right keys that fail meanwhile or are read again.
func BenchmarkWrongKeys(b *testing.B) {
	d := &appDatabase{Database: nodetest.NewDatabase(b, fmt.Sprintf(keysSchema, allKeys()), keysConfig,
		"shared_preload_libraries=pg_stat_statements")}
	tenantBytes := keyScale(int(config.Default().Limits.TenantBytes))
	d.Config += fmt.Sprintf("limits: {tenant_bytes: %dKiB}\n", tenantBytes>>10)
	d.Migrate()
	for _, c := range []struct {
		name           string
		nodes, callers int
		connect        func(*testing.B, *nodetest.Process) keyReader
	}{
		{"rest", 1, 64, readKeysByREST},
		{"connect", 1, 64, readKeysByLibrary(false)},
		{"redis", 1, 64, readKeysByRedis},
		{"session", 1, 64, readKeysByLibrary(true)},
		{"forwarded", 3, 64, readKeysByLibrary(true)},
		{"overload", 1, 5000, readKeysByLibrary(true)},
	} {
		b.Run(c.name, func(b *testing.B) {
			nodes := nodetest.Rig{Config: d.Config, Env: d.Env}.StartCluster(b, c.nodes)
			d.floodKeys(b, nodes, c.connect(b, farthestNode(b, nodes)), c.callers)
		})
	}
}

// farthestNode returns a node that does not own the directory, or else the first.
func farthestNode(b *testing.B, nodes nodetest.Cluster) *nodetest.Process {
	ring, err := nodes[0].Client.Ring(b.Context(), directory)
	if err != nil {
		b.Fatal(err)
	}
	forwards := func(n *nodetest.Process) bool { return !slices.Contains(ring.GetOwners(), n.Name) }
	return nodes[max(0, slices.IndexFunc(nodes, forwards))]
}

func (d *appDatabase) floodKeys(b *testing.B, nodes nodetest.Cluster, read keyReader, callers int) {
	usedKeys := keyScale(20_000)
	wrongKeys := keyScale(200_000) // their absences exceed limits.tenant_bytes
	// Clients read busyKeys of the used keys during a flood, and the others only once before it.
	busyKeys := keyScale(1000)
	for _, n := range nodes {
		nodetest.Until(b, "the node has a proof", func() bool {
			return n.MetricOrZero("tenantry_outbox_proven") == 1
		})
	}
	read.count(1, usedKeys, 64, nil)
	for first := allKeys() + 1; b.Loop(); first += wrongKeys {
		statements := d.statements()
		began := time.Now()
		ended := make(chan int, 1)
		go func() { ended <- read.count(first, wrongKeys, callers, client.ErrNotFound) }()
		failed := 0
		for len(ended) == 0 {
			failed += busyKeys - read.count(1, busyKeys, 4, nil)
		}
		b.ReportMetric(float64(failed), "failed")
		b.ReportMetric(100-100*float64(<-ended)/float64(wrongKeys), "refused-%")
		b.ReportMetric(float64(wrongKeys)/time.Since(began).Seconds(), "wrong-keys/s")
		b.ReportMetric((d.statements()-statements)/float64(wrongKeys), "statements/key")

		rows := d.keyRows()
		read.count(1, usedKeys, 64, nil)
		b.ReportMetric(d.keyRows()-rows, "rows-again")
	}
	evictions := 0.0
	for _, n := range nodes {
		evictions += n.Metric("tenantry_evictions_total")
	}
	b.ReportMetric(evictions, "evictions")
	b.ReportMetric(0, "ns/op")
}

// keyRows counts the keys that the database has sent to nodes, also for audits.
func (d *appDatabase) keyRows() (rows float64) {
	const sum = `select sum(rows) from pg_stat_statements
		where userid = 'tenantry'::regrole and query like '%from api_keys k%'`
	if err := d.QueryRow(d.TB.Context(), sum).Scan(&rows); err != nil {
		d.TB.Fatal(err)
	}
	return rows
}

// keyReader reads a key of the directory. The error for a wrong one is [client.ErrNotFound].
type keyReader func(hash string) error

// count reads n keys from an ID on, and returns how many have the wanted result.
func (read keyReader) count(first, n, callers int, want error) int {
	var matches atomic.Int64
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for id := first + caller; id < first+n; id += callers {
				hash := fmt.Sprintf("%x", sha256.Sum256([]byte(strconv.Itoa(id))))
				if errors.Is(read(hash), want) {
					matches.Add(1)
				}
			}
		})
	}
	running.Wait()
	return int(matches.Load())
}

func readKeysByLibrary(sessions bool) func(*testing.B, *nodetest.Process) keyReader {
	return func(b *testing.B, n *nodetest.Process) keyReader {
		c := nodetest.NewClient(b, client.Config{Nodes: []string{n.URL}, Sessions: sessions})
		return func(hash string) error {
			_, err := c.Get(b.Context(), directory, "api-key", hash)
			return err
		}
	}
}

func readKeysByRedis(b *testing.B, n *nodetest.Process) keyReader {
	c := redis.NewClient(&redis.Options{Addr: n.RESP, PoolSize: nodetest.MaxCallers, MaxRetries: -1})
	b.Cleanup(func() { _ = c.Close() })
	return func(hash string) error {
		err := c.Get(b.Context(), directory+":api-key:"+hash).Err()
		if errors.Is(err, redis.Nil) {
			return client.ErrNotFound
		}
		return err
	}
}

func readKeysByREST(b *testing.B, n *nodetest.Process) keyReader {
	transport := &http.Transport{MaxIdleConnsPerHost: nodetest.MaxCallers}
	b.Cleanup(transport.CloseIdleConnections)
	c := &http.Client{Transport: transport, Timeout: time.Minute}
	return func(hash string) error {
		res, err := c.Get(n.URL + "/v1/tenants/" + directory + "/entries/api-key/" + hash)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		_, err = io.Copy(io.Discard, res.Body)
		switch res.StatusCode {
		case http.StatusOK:
			return err
		case http.StatusNotFound:
			return client.ErrNotFound
		}
		return errors.New(res.Status)
	}
}
