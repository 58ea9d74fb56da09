package acceptance

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// production is the system of docs/postgres.md, with two nodes.
type production struct {
	t       *testing.T
	primary *postgrestest.Server
	secrets secrets

	// An event may change these before deploy.
	config   string
	ownerURL string // of the owner of the tables, who is no superuser
	nodesURL string // of the nodes' role
	standby  *postgrestest.Server
	front    front
	hasLinks bool // each node reaches the database through a link of its own

	redis     *redistest.Server
	nodes     nodetest.Cluster
	links     []*link
	balancer  *nodetest.Process // nil unless the front is HAProxy
	addresses []string          // of the front
	askers    map[string]asker  // by plainQuery, goApp, and nodeApp
}

// secrets has the folder of the nodes' files, and the secrets of their clients.
type secrets struct {
	folder            string
	authority         *tlstest.Authority
	appToken, appHash string
	opsToken, opsHash string
}

// newProduction starts the database, and reads the guide's file for production.
func newProduction(t *testing.T) *production {
	guide := func(first string) string { return nodetest.ManualBlock(t, "postgres.md", first) }
	p := &production{t: t, primary: postgrestest.New(t)}
	p.ownerURL = p.primary.URL("app", "postgres")
	p.nodesURL = p.primary.URL("tenantry", "postgres")
	p.administer(fmt.Sprintf(`create role app login password '%[1]s';
		create role tenantry login password '%[1]s';
		alter database postgres owner to app`, postgrestest.Password))
	p.exec(guide("-- schema.sql") + guide("-- more.sql") + nodetest.ReadTestdata(t, "drill/rows.sql"))

	start, _, _ := strings.Cut(guide("# tenantry.yaml"), "    user-status:")
	p.config = start + guide("# more.yaml") + guide("# production.yaml") + guide("# access.yaml")
	s := &p.secrets
	s.folder = t.TempDir()
	s.authority = tlstest.NewAuthority(s.folder)
	s.appToken, s.appHash = tokens.Generate()
	s.opsToken, s.opsHash = tokens.Generate()
	p.writeFile("db-password", postgrestest.Password)
	nextYear := time.Now().AddDate(1, 0, 0)
	p.writeTokens(nextYear)
	p.writeCertificate(nextYear)
	return p
}

func (p *production) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *production) path(name string) string { return filepath.Join(p.secrets.folder, name) }

func (p *production) writeFile(name, text string) {
	p.must(os.Rename(nodetest.WriteFile(p.t, name, text), p.path(name)))
}

// writeTokens sets the end of the applications' token.
func (p *production) writeTokens(end time.Time) {
	p.writeFile("tokens.yaml", fmt.Sprintf(`tokens:
- {name: app, tenants: ["*"], sha256: %q, expires: %q}
- {name: ops, tenants: ["*"], sha256: %q, scope: admin}
`, p.secrets.appHash, end.Format(time.RFC3339), p.secrets.opsHash))
}

// writeCertificate gives the nodes a new certificate for their clients and each other.
func (p *production) writeCertificate(end time.Time) {
	pair := nodetest.IssueCertificate(p.secrets.authority, end)
	p.must(os.Rename(pair.Key, p.path("node.key")))
	p.must(os.Rename(pair.Cert, p.path("node.pem")))
}

// editConfig replaces a text of the guide's file.
func (p *production) editConfig(old, changed string) {
	if !strings.Contains(p.config, old) {
		p.t.Fatalf("the guide's file has no %q", old)
	}
	p.config = strings.Replace(p.config, old, changed, 1)
}

// connect opens a session of the owner.
func (p *production) connect() *pgx.Conn {
	conn, err := pgx.Connect(p.t.Context(), p.ownerURL)
	p.must(err)
	p.t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

// newPool returns connections of the owner. They prepare nothing, so they survive migrations.
func (p *production) newPool(size int) *pgxpool.Pool {
	url := fmt.Sprint(p.ownerURL, "&default_query_exec_mode=exec&pool_max_conns=", size)
	pool, err := pgxpool.New(p.t.Context(), url)
	p.must(err)
	p.t.Cleanup(pool.Close)
	return pool
}

// exec runs statements as the owner, in one transaction.
func (p *production) exec(sql string) {
	p.t.Helper()
	_, err := p.connect().Exec(p.t.Context(), sql)
	p.must(err)
}

// hold runs a statement as the owner, and keeps its locks while a function runs.
func (p *production) hold(sql string, meanwhile func()) {
	p.t.Helper()
	tx, err := p.connect().Begin(p.t.Context())
	p.must(err)
	defer tx.Rollback(p.t.Context())
	_, err = tx.Exec(p.t.Context(), sql)
	p.must(err)
	meanwhile()
}

// administer runs statements as a superuser, each in its own transaction.
func (p *production) administer(statements ...string) {
	p.t.Helper()
	for _, sql := range statements {
		p.must(p.primary.Exec("postgres", sql))
	}
}

// statistic returns a number that may need a superuser.
func (p *production) statistic(sql string) (n int) {
	p.t.Helper()
	conn, err := pgx.Connect(p.t.Context(), p.primary.URL("postgres", "postgres"))
	p.must(err)
	defer conn.Close(p.t.Context())
	p.must(conn.QueryRow(p.t.Context(), sql).Scan(&n))
	return n
}

// nodesFile is the name of the file that the nodes read.
const nodesFile = "tenantry.yaml"

// postgres runs a subcommand of "tenantry postgres", and returns its output.
func (p *production) postgres(args ...string) string {
	p.t.Helper()
	c := nodetest.Command(p.t, append([]string{"postgres"}, args...)...)
	c.Dir = p.secrets.folder
	c.Env = append(c.Env, "TENANTRY_ORIGIN_POSTGRES_URL="+p.nodesURL)
	c.Stderr = new(strings.Builder)
	out, err := c.Output()
	if err != nil {
		p.t.Fatalf("postgres %s: %v\n%s%s", args[0], err, out, c.Stderr)
	}
	return string(out)
}

// install writes a file, derives its tables, and migrates.
func (p *production) install(file, config string) {
	p.t.Helper()
	p.writeFile(file, config)
	p.postgres("apply", file, "--write", "--database", p.ownerURL)
}

// apply runs the step that follows each migration.
func (p *production) apply() {
	p.t.Helper()
	p.postgres("apply", nodesFile, "--database", p.ownerURL)
}

// deploy starts all other servers, and warms the tenants.
func (p *production) deploy(mode string) {
	p.administer("analyze")
	p.install(nodesFile, p.config)
	if mode == withoutRedis {
		for range 2 {
			p.startNode("TENANTRY_REDIS_MODE=none")
		}
	} else {
		p.startCluster()
	}
	p.startFront()
	p.awaitProofs()
	p.askers = map[string]asker{
		plainQuery: askDatabase(p.newPool(8), nodetest.ReadTestdata(p.t, "drill/control.sql")),
		goApp:      askApp(p.startGoApp()),
		nodeApp:    askApp(p.startNodeApp()),
	}
	nodetest.Until(p.t, "the tenants are warm", p.isWarm)
}

// startCluster starts a cluster of two, and its Redis.
func (p *production) startCluster() {
	p.redis = redistest.Start(p.t)
	gossip := []string{nodetest.FreeAddress(p.t), nodetest.FreeAddress(p.t)}
	pair := tlstest.Pair{Cert: p.path("node.pem"), Key: p.path("node.key")}
	protection := nodetest.ProtectPeers(p.secrets.authority, pair)
	for _, address := range gossip {
		p.startNode(slices.Concat(protection, []string{
			"TENANTRY_LISTEN_GOSSIP=" + address,
			"TENANTRY_CLUSTER_JOIN=" + strings.Join(gossip, ","),
			"TENANTRY_CLUSTER_EXPECT=2",
			"TENANTRY_REDIS_ADDRESSES=" + p.redis.Addr(),
		})...)
	}
}

func (p *production) startNode(env ...string) {
	name := fmt.Sprint("node-", len(p.nodes))
	rpc := nodetest.FreeAddress(p.t)
	admin := nodetest.FreeAddress(p.t)
	database := p.nodesURL
	if p.hasLinks {
		database = p.startLink()
	}
	env = append(env,
		"TENANTRY_NODE_NAME="+name,
		"TENANTRY_LISTEN_RPC="+rpc,
		"TENANTRY_LISTEN_ADMIN="+admin,
		"TENANTRY_ORIGIN_POSTGRES_URL="+database,
	)
	n := nodetest.Spawn(p.t, env, nodetest.Binary(p.t), "serve", "--config", p.path(nodesFile))
	n.Name = name
	n.URL = "https://" + rpc
	n.Admin = "https://" + admin
	n.Access = nodetest.Access{TLS: p.trust(), Token: p.secrets.opsToken}
	p.nodes = append(p.nodes, n)
}

func (p *production) trust() *tls.Config { return &tls.Config{RootCAs: p.secrets.authority.Pool()} }

func (p *production) awaitProofs() {
	p.t.Helper()
	for _, n := range p.nodes {
		nodetest.Until(p.t, n.Name+" has a proof", func() bool {
			return n.MetricOrZero("tenantry_outbox_proven") == 1
		})
	}
}

// metric returns the sum of a metric in all nodes.
func (p *production) metric(name string) (sum float64) {
	for _, n := range p.nodes {
		sum += n.Metric(name)
	}
	return sum
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }

func (p *production) awaitReady() {
	p.t.Helper()
	for _, n := range p.nodes {
		n.AwaitReady()
	}
	nodetest.Until(p.t, "the balancer uses all nodes", func() bool {
		return p.balancer == nil || nodetest.Answers(p.balancer.Admin+"/all-ready")
	})
}

// startGoApp returns the URL of an application. The body of a yes is its freshness.
func (p *production) startGoApp() string {
	shared := nodetest.NewClient(p.t, client.Config{
		Nodes:     p.addresses,
		Token:     client.StaticToken(p.secrets.appToken),
		TLS:       p.trust(),
		NearCache: client.NearCache{Tenants: []string{"*"}},
		Logger:    slog.New(slog.NewTextHandler(p.t.Output(), nil)),
	})
	identify := func(r *http.Request) (tenant, user string) {
		return r.PathValue("tenant"), r.PathValue("user")
	}
	guarded := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		yes, _ := client.AuthorizationFrom(r.Context())
		fmt.Fprint(w, strings.ToLower(yes.Freshness.GetState().String()))
	})
	mux := http.NewServeMux()
	mux.HandleFunc("/{tenant}/{user}/{operation}", func(w http.ResponseWriter, r *http.Request) {
		c := shared
		if r.FormValue("current") == "true" {
			c = c.WithCurrent()
		}
		c.Require(r.PathValue("operation"), identify)(guarded).ServeHTTP(w, r)
	})
	return nodetest.StartOrigin(p.t, mux)
}

// startNodeApp returns the URL of the same application on Express. "make drill" compiles it.
func (p *production) startNodeApp() string {
	url := "http://" + nodetest.FreeAddress(p.t)
	nodetest.Spawn(p.t, []string{
		"PORT=" + portOf(url),
		"TENANTRY_SERVERS=" + strings.Join(p.addresses, ","),
		"TENANTRY_TOKEN=" + p.secrets.appToken,
		"NODE_EXTRA_CA_CERTS=" + p.secrets.authority.File,
	}, "node", "../../../rpc/client-ts/drill/drill-app.mjs")
	nodetest.Until(p.t, "Express serves", func() bool { return nodetest.Answers(url) })
	return url
}
