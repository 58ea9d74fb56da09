package measure

import (
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const previousBinary = thisTree + "/bin/tenantry-previous" // from "make bench"

// costServers are the servers of a side. Two sides can share them, if the applications of one cause
// no work during a turn of the other.
type costServers struct {
	b        *testing.B
	database *appDatabase
	nodes    nodetest.Cluster // may be empty
	others   nodetest.Cluster // Redis, a balancer, or nothing
	url      string           // for the library
}

// startCostNodes starts a database with triggers, and the nodes of a side, which begin to load.
func startCostNodes(b *testing.B, side string, c *costCase) costServers {
	d := newGuideDatabase(b, c.tenants, c.members)
	s := costServers{b: b, database: d}
	rig := nodetest.Rig{Binary: nodetest.Binary(b), Env: d.Env}
	switch side {
	case previousSide:
		rig.Binary = previousBinary
	case unconfirmedSide:
		d.Config += "decisions: {confirm_no: false}\n"
	}
	d.Config = s.install(rig.Binary)
	rig.Config = d.Config
	if side == replicasSide {
		s.nodes = rig.StartReplicas(b, c.nodes)
		s.url = s.startBalancer()
	} else {
		rig.Redis = s.startRedis()
		s.nodes = rig.StartCluster(b, c.nodes)
		s.url = s.nodes[0].URL
	}
	for _, n := range s.nodes {
		nodetest.Until(b, n.Name+" has a proof", func() bool {
			return n.MetricOrZero("tenantry_outbox_proven") == 1
		})
	}
	s.activateTenants(c.tenants)
	return s
}

// install migrates with the binary of a side, and returns the file with its tables.
func (s *costServers) install(binary string) string {
	run := func(command, config string) string {
		file := nodetest.WriteFile(s.b, "tenantry.yaml", config)
		c := exec.Command(binary, "postgres", command, file)
		c.Env = append(c.Environ(), s.database.Env...)
		c.Stderr = new(strings.Builder)
		out, err := c.Output()
		if err != nil {
			s.b.Fatalf("%s: %v\n%s%s", c, err, out, c.Stderr)
		}
		return string(out)
	}
	config := run("tables", s.database.Config)
	migration := nodetest.WriteFile(s.b, "migration.sql", run("migration", config))
	server := s.database.Server
	runIn(s.b, ".", server.Program("psql"), "-X", "-v", "ON_ERROR_STOP=1", "-f", migration,
		server.URL("postgres", "postgres"))
	run("check", config)
	return config
}

func (s *costServers) startRedis() *redistest.Server {
	server := redistest.Start(s.b)
	pid := int(redisInfo(s.b, server, "server", "process_id"))
	s.others = nodetest.Cluster{{TB: s.b, Process: &os.Process{Pid: pid}}}
	return server
}

// startBalancer returns a URL whose connections go to the nodes in turn.
func (s *costServers) startBalancer() string {
	address := nodetest.FreeAddress(s.b)
	lines := []string{
		"listen nodes", "bind " + address, "balance roundrobin",
		"timeout connect 5s", "timeout client 1h", "timeout server 1h",
	}
	for _, n := range s.nodes {
		lines = append(lines, "server "+n.Name+" "+strings.TrimPrefix(n.URL, "http://"))
	}
	file := nodetest.WriteFile(s.b, "haproxy.cfg", strings.Join(lines, "\n")+"\n")
	balancer := nodetest.Spawn(s.b, nil, "/usr/sbin/haproxy", "-db", "-n", "1000", "-f", file)
	s.others = nodetest.Cluster{balancer}
	nodetest.Until(s.b, "the balancer listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return "http://" + address
}

func (s *costServers) activateTenants(tenants int) {
	pace := time.NewTicker(2 * time.Millisecond) // below limits.activations_per_second
	defer pace.Stop()
	reads := duel{callers: testsize.Choose(2, 32), calls: tenants}
	reads.round(s.b, &side{call: func(i int) error {
		<-pace.C
		tenant := strconv.Itoa(1 + i)
		for _, n := range s.nodes {
			if _, err := n.Client.Get(s.b.Context(), tenant, "credit-balance", tenant); err != nil {
				return err
			}
		}
		return nil
	}})
}

// awaitTenants waits for as long as the nodes make progress with their lists.
func (s *costServers) awaitTenants() {
	const metric = "tenantry_loading_tenants"
	for _, n := range s.nodes {
		for left := n.Metric(metric); left > 0; left = n.Metric(metric) {
			<-time.After(250 * time.Millisecond)
			nodetest.Until(s.b, "more tenants are live", func() bool { return n.Metric(metric) != left })
		}
	}
}

// checkSpread fails if a node has denied nothing. Peeks at fewer nodes would cost less.
func (s *costServers) checkSpread() {
	for _, n := range s.nodes {
		if n.Metric("tenantry_confirm_no_total") == 0 {
			s.b.Errorf("the balancer has sent no denial to %s", n.Name)
		}
	}
}

// checkBalance fails unless the nodes have followed the debits of the busiest tenant.
func (s *costServers) checkBalance() {
	var want float64
	row := s.database.QueryRow(s.b.Context(), "select credits from orgs where id = 1")
	if err := row.Scan(&want); err != nil {
		s.b.Fatal(err)
	}
	for _, n := range s.nodes {
		nodetest.Until(s.b, "the balance is current", func() bool {
			entry, err := n.Client.Get(s.b.Context(), "1", "credit-balance", "1")
			return err == nil && n.Number(string(entry.Value), `"availableCredits":`) == want
		})
	}
}
