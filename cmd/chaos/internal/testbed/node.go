package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// Node is a node of a cluster.
type Node struct {
	Name   string
	Number int // index in [Cluster.Nodes]
	// URL is the address for clients.
	URL string
	// RESP is the address for Redis clients; empty without Config.RESP.
	RESP string
	// Bus and Origin are the proxies between this node and Redis, and the origin. Bus needs
	// [Standalone].
	Bus, Origin *proxy.Proxy

	// rpcProxy and gossipProxy receive the traffic of the other nodes; nil without a ring.
	rpcProxy, gossipProxy *proxy.Proxy
	cluster               *Cluster
	program               nodetest.Program
	cgroup                *Cgroup // nil without Config.Quota
	rpc, admin, gossip    string  // listen addresses
	// down means that clients should avoid the node. up ends its outage in the history; nil
	// without one.
	down atomic.Bool
	up   func()

	stoppedAt history.Time // the last call of Stop
}

// Number returns the number in the name of a node, from 1; 0 without one.
func Number(name string) uint8 {
	n, err := strconv.ParseUint(strings.TrimPrefix(name, "n"), 10, 8)
	if err != nil {
		return 0
	}
	return uint8(n)
}

// newNode adds a node that does not run yet, with its proxies.
func (c *Cluster) newNode() (*Node, error) {
	number := len(c.Nodes())
	n := &Node{Name: fmt.Sprintf("n%d", number+1), Number: number, cluster: c}
	n.MarkDown() // until it is ready
	err := n.open()
	all := append(slices.Clone(c.Nodes()), n) // even after an error, so that Close closes the proxies
	c.nodes.Store(&all)
	return n, err
}

// open chooses the node's ports, creates its cgroup, and starts its proxies.
func (n *Node) open() error {
	c := n.cluster
	addresses := []*string{&n.rpc, &n.admin, &n.gossip}
	if c.cfg.RESP {
		addresses = append(addresses, &n.RESP)
	}
	var err error
	for _, at := range addresses {
		*at, err = c.ports.Reserve()
		if err != nil {
			return err
		}
	}
	n.URL = c.url(n.rpc)
	if c.cfg.Quota > 0 {
		n.cgroup, err = NewCgroup(c.cfg.Quota)
		if err != nil {
			return err
		}
		n.program.Cgroup = n.cgroup.dir
	}
	if c.redis != nil {
		if n.Bus, err = proxy.Start(c.redis.at); err != nil {
			return err
		}
		n.Bus.Observe(c.observer(Number(n.Name)))
	}
	n.Origin, err = proxy.Start(c.originAt)
	if err != nil {
		return err
	}
	patience := history.LongWait
	if c.Database != nil {
		patience = lockWait
	}
	n.Origin.OnSlow(patience, func() { c.log.OriginSlow(patience) })
	if !c.cfg.HasRing() {
		return nil
	}
	n.rpcProxy, err = proxy.StartIdentifying(n.rpc, proxy.Identify{Stream: c.callerOf})
	if err != nil {
		return err
	}
	n.gossipProxy, err = proxy.StartIdentifying(n.gossip, proxy.Identify{
		Stream: c.callerOf, Datagram: c.senderOf,
	})
	return err
}

// configure writes the node's configuration. All other nodes must exist.
func (n *Node) configure() error {
	n.cluster.prepare(&n.program, n.Name, n.cluster.cfg.Binary, "serve", "--config", n.Name+".yaml")
	n.program.Files = n.cluster.cfg.Files
	n.SetEnvironment()
	if n.cluster.cfg.Crowded {
		n.SetEnvironment("GOMAXPROCS=1")
	}
	n.cluster.log.Redefine(n.Number, n.cluster.definition)()
	return n.writeConfig()
}

func (n *Node) writeConfig() error { return n.cluster.write(n.Name+".yaml", n.config()) }

// PID returns the ID of the node's process; 0 unless it runs.
func (n *Node) PID() int { return n.program.PID() }

// AdminURL returns the address of the node's admin port.
func (n *Node) AdminURL() string { return n.cluster.url(n.admin) }

// Use sets the binary for the next start.
func (n *Node) Use(binary string) { n.program.Path = binary }

// SetEnvironment sets additional variables, such as NAME=VALUE, for the next start.
func (n *Node) SetEnvironment(variables ...string) {
	n.program.Env = slices.Concat(os.Environ(), n.cluster.cfg.Environment, variables)
}

// SetStdout sets the standard output for the next start. Nil stands for the node's log.
func (n *Node) SetStdout(f *os.File) { n.program.Stdout = f }

// Reconfigure appends a text to the usual configuration of the node and reloads it.
func (n *Node) Reconfigure(text string) error {
	err := n.cluster.write(n.Name+".yaml", n.config()+text)
	n.Reload()
	return err
}

func (n *Node) config() string {
	cfg, originAt, maxLag := &n.cluster.cfg, n.Origin.Addr(), ""
	if cfg.Direct {
		originAt = n.cluster.originAt
	}
	if cfg.MaxLag != DefaultMaxLag {
		maxLag = cfg.MaxLag.String()
	}
	source := fmt.Sprintf(`url: "http://%s"`, originAt)
	if n.cluster.Database != nil {
		source = databaseKey(originAt, cfg)
	}
	text := fmt.Sprintf(`node: {name: %s%s}
listen: {rpc: "%s", admin: "%s", gossip: "%s"%s}
redis: {%s, heartbeat: %v%s%s}
coherence: {bound: %v, proof_ttl: %v%s%s}
origin: {%s%s%s%s}
%s
`, n.Name, option("zone", n.Zone()), n.rpc, n.admin, n.gossip, option("resp", n.RESP),
		n.busKeys(), cfg.Heartbeat,
		option("replica", cfg.Replica), n.cluster.Secrets.redisOptions(), cfg.Bound, cfg.ProofTTL,
		option("resync_per_second", cfg.Resyncs), option("grace", cfg.Grace),
		source, option("concurrency", cfg.Concurrency),
		option("max_lag", maxLag), option("max_outage", cfg.MaxOutage), n.cluster.kindsSection())
	if cfg.Audits != DefaultAudits {
		text += fmt.Sprintf("telemetry: {audit_per_second: %d}\n", cfg.Audits)
	}
	if cfg.Concurrency > 0 {
		text += fmt.Sprintf("limits: {tenant_origin_concurrency: %d}\n", cfg.Concurrency)
	}
	rules := option("plan", origin.IsSaaS(n.cluster.log.Kinds)) + option("confirm_no", cfg.ConfirmNo)
	if rules != "" {
		text += "decisions: {" + strings.TrimPrefix(rules, ", ") + "}\n"
	}
	if cfg.Gateway {
		text += gatewaySection
	}
	text += cfg.Options + protectedPorts(cfg)
	if !cfg.HasRing() {
		return text
	}
	var join []string
	for _, other := range n.cluster.Nodes() {
		if other != n {
			_, gossip := other.advertised()
			join = append(join, gossip)
		}
	}
	rpc, gossip := n.advertised()
	return text + fmt.Sprintf(`advertise: {rpc: "%s", gossip: "%s"}
cluster: {label: "%s", join: ["%s"], expect: %d, rejoin_interval: 5s, peer_secret: %s%s%s%s%s}
`, rpc, gossip, n.cluster.label, strings.Join(join, `", "`), cfg.Nodes,
		PeerSecret, option("warm_timeout", cfg.Handover), option("drain_timeout", cfg.Handover),
		option("drain_linger", cfg.Linger), n.cluster.Secrets.clusterOptions())
}

// gatewaySection needs only one operation, because roles and plans permit all or none.
const gatewaySection = `gateway:
  proxy: nginx
  tenant_header: X-Tenant-Id
  user_header: X-User
  routes:
    - {route: GET /current, operation: k0, skip_credits: true, current: true}
    - {route: GET /plain, operation: k0, skip_credits: true}
`

// kindsSection returns the configuration of the kinds.
func (c *Cluster) kindsSection() string {
	overrides := origin.Overrides(c.log.Kinds, c.definition)
	switch {
	case c.cfg.Preset != "":
		return "kinds: {preset: " + c.cfg.Preset + "}"
	case origin.IsSaaS(c.log.Kinds):
		return "kinds: {preset: saas, " + overrides + "}"
	case c.definition == history.Scaled:
		return `kinds: {preset: "", file: kinds.yaml, ` + overrides + "}"
	}
	return `kinds: {preset: "", file: kinds.yaml}`
}

// advertised returns the addresses at which the other nodes reach this one.
func (n *Node) advertised() (rpc, gossip string) {
	if n.cluster.cfg.Direct {
		return n.rpc, n.gossip
	}
	return n.rpcProxy.Addr(), n.gossipProxy.Addr()
}

// Zone returns the zone of the node; empty without Config.Zones.
func (n *Node) Zone() string {
	if zones := n.cluster.cfg.Zones; zones > 0 {
		return fmt.Sprint("zone-", n.Number%zones+1)
	}
	return ""
}

// busKeys returns the keys that lead the node to its bus.
func (n *Node) busKeys() string {
	const format = `addresses: ["%s"]`
	switch c := n.cluster; {
	case c.cfg.Redis == NoRedis:
		return "mode: none"
	case c.Bus != nil:
		return fmt.Sprintf(format, strings.Join(c.Bus.addresses, `", "`)) + c.Bus.options
	case c.cfg.Direct:
		return fmt.Sprintf(format, c.redis.at)
	default:
		return fmt.Sprintf(format, n.Bus.Addr())
	}
}

// option returns a key of a YAML mapping, or nothing for the zero value.
func option[T comparable](key string, value T) string {
	if value == *new(T) {
		return ""
	}
	return fmt.Sprintf(", %s: %v", key, value)
}

// readyTimeout is enough for a node that returns while others still consider it dead, on a busy
// machine.
const readyTimeout = time.Minute

// Start starts the node. It returns when the node listens, and in a cluster when it is ready.
func (n *Node) Start(ctx context.Context) error {
	if err := serve(ctx, &n.program, n.admin); err != nil { // a node binds it after the rpc port
		return fmt.Errorf("%s: %w", n.Name, err)
	}
	if n.cluster.cfg.Nodes > 1 {
		ctx, cancel := context.WithTimeout(ctx, max(readyTimeout, n.cluster.cfg.Handover+startTimeout))
		defer cancel()
		starting := len(n.cluster.Nodes()) - len(n.cluster.Running()) // they share the polls
		maxPause := 2 * pollInterval * time.Duration(starting)
		if !nodetest.Await(ctx, maxPause, func() bool { return n.Ready(ctx) }) {
			return n.program.WithLog(fmt.Errorf("%s is not ready", n.Name))
		}
	}
	n.markUp()
	return nil
}

// Kill kills the node.
func (n *Node) Kill() {
	n.MarkDown()
	n.program.Kill()
}

// Stop stops the execution of the node until [Node.Continue].
func (n *Node) Stop() {
	n.MarkDown()
	n.stoppedAt = n.cluster.log.Now()
	n.program.Signal(syscall.SIGSTOP)
}

// Continue continues a stopped node. Its reads of the origin may have timed out meanwhile.
func (n *Node) Continue() {
	log := n.cluster.log
	if stopped := log.Now() - n.stoppedAt; stopped >= history.LongWait {
		log.OriginSlow(stopped)
	}
	n.program.Signal(syscall.SIGCONT)
	n.markUp()
}

// SendForeignGossip sends a packet of the cluster that another key encrypts.
func (n *Node) SendForeignGossip(ctx context.Context) error {
	const labelType, encryption = 244, 1 // of memberlist's protocol
	label := n.cluster.label
	packet := append([]byte{labelType, byte(len(label))}, label...)
	packet = append(append(packet, encryption), make([]byte, 64)...)
	c, err := new(net.Dialer).DialContext(ctx, "udp", n.gossip)
	if err == nil {
		_, err = c.Write(packet)
		err = errors.Join(err, c.Close())
	}
	return err
}

// Reload asks the node to reload its configuration.
func (n *Node) Reload() { n.program.Signal(syscall.SIGHUP) }

// MarkDown records that clients cannot expect answers from the node.
func (n *Node) MarkDown() {
	if n.up == nil {
		n.up = n.cluster.log.NodeDown(n.Number)
	}
	n.down.Store(true)
}

func (n *Node) markUp() {
	if n.up != nil {
		n.up()
		n.up = nil
	}
	n.down.Store(false)
}

const (
	// balancerInterval is the time between two readiness checks of a load balancer.
	balancerInterval = 100 * time.Millisecond
	// drainTimeout is longer than a drain takes with the default configuration.
	drainTimeout = 40 * time.Second
)

// Drain asks the node to leave and returns when its process has ended. Clients avoid the node as
// soon as it is not ready. It must answer every request as long as it listens.
func (n *Node) Drain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout+n.cluster.cfg.Handover)
	defer cancel()
	watching, stop := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		n.watchReadiness(watching)
	}()
	err := n.program.Terminate(ctx)
	stop()
	<-watched
	n.MarkDown()
	if err != nil {
		return n.program.WithLog(fmt.Errorf("%s did not leave: %w", n.Name, err))
	}
	return nil
}

// watchReadiness records when the node stops being ready, and when it stops listening.
func (n *Node) watchReadiness(ctx context.Context) {
	for n.Ready(ctx) {
		if !Sleep(ctx, balancerInterval) {
			return // it ended while it was ready
		}
	}
	n.down.Store(true)
	last := n.cluster.log.Now()
	for now := last; nodetest.Listens(ctx, n.rpc); now = n.cluster.log.Now() {
		last = now
		if !Sleep(ctx, 2*pollInterval) {
			break
		}
	}
	if n.up == nil {
		n.up = n.cluster.log.NodeDrained(n.Number, last)
	}
}

// Metrics returns the node's metrics, as [nodetest.Endpoint.Metrics] does.
func (n *Node) Metrics(ctx context.Context) (map[string]float64, error) {
	all, err := n.adminPort().Metrics(ctx)
	if err != nil {
		return nil, n.program.WithLog(fmt.Errorf("metrics of %s: %w", n.Name, err))
	}
	return all, nil
}

// Ready reports whether a load balancer would send requests to the node.
func (n *Node) Ready(ctx context.Context) bool { return n.adminPort().IsReady(ctx) }

func (n *Node) adminPort() nodetest.Endpoint {
	return nodetest.Endpoint{URL: n.AdminURL(), Client: &n.cluster.admin}
}

// url returns the URL of a node's port.
func (c *Cluster) url(at string) string {
	if c.cfg.Plaintext {
		return "http://" + at
	}
	return "https://" + at
}

// close ends the node and its proxies.
func (n *Node) close() {
	n.program.Kill()
	if n.cgroup != nil {
		n.cgroup.Remove()
	}
	for _, p := range []*proxy.Proxy{n.Bus, n.Origin, n.rpcProxy, n.gossipProxy} {
		if p != nil {
			p.Close()
		}
	}
}
