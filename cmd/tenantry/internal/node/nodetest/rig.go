package nodetest

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// binary returns the path of the command tenantry. The first call builds it.
var binary func() (string, error) //nolint:gochecknoglobals // all tests share one build

// Main runs the tests of a package, and then removes the binary that they have built.
func Main(m *testing.M) {
	folder, err := os.MkdirTemp("", "tenantry-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(folder)
	binary = sync.OnceValues(func() (string, error) { return build(folder) })
	m.Run()
}

// build builds the command tenantry as a release does: without cgo.
func build(folder string) (path string, err error) {
	if path = os.Getenv("NODE_BINARY"); path != "" {
		return path, nil
	}
	const command = "github.com/tenantry/tenantry/cmd/tenantry"
	path = filepath.Join(folder, "tenantry")
	if _, err := RunGo("build", "-buildvcs=false", "-o", path, command); err != nil {
		return "", err
	}
	// "go test" reuses a result until a file changes that the test has looked at.
	sources, err := RunGo("list", "-deps", "-f",
		"{{with .Module}}{{if .Main}}{{$.Dir}}{{end}}{{end}}", command)
	for source := range strings.Lines(sources) {
		_, _ = os.ReadDir(strings.TrimSpace(source))
	}
	return path, err
}

// RunGo runs the go command without cgo, and returns its output.
func RunGo(args ...string) (string, error) {
	c := exec.Command("go", args...)
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := c.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("go %s: %w\n%s", args[0], err, exit.Stderr)
	}
	return string(out), err
}

// Binary returns the path of the command tenantry. It needs [Main].
func Binary(tb testing.TB) string {
	tb.Helper()
	path, err := binary()
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

// Process is a server in a process of its own: a node or a yardstick.
type Process struct {
	*os.Process

	TB         testing.TB
	URL, Admin string // of the RPC port and of the admin port
	RESP       string // host:port of the Redis protocol
	outputFile string
	command    *exec.Cmd

	// Only a node has these.
	Name       string
	ConfigFile string
	Client     *client.Client
	Access     Access // to the admin port
}

// Spawn runs a command until the end of the test. A failed test prints the end of its output.
func Spawn(tb testing.TB, env []string, command ...string) *Process {
	tb.Helper()
	p := &Process{TB: tb, outputFile: filepath.Join(tb.TempDir(), "log")}
	p.start(append(os.Environ(), env...), command)
	tb.Cleanup(func() {
		_ = p.Kill()
		_ = p.command.Wait()
		if tb.Failed() {
			text := p.Output()
			tb.Logf("%s:\n%s", p.command, text[max(0, len(text)-16<<10):])
		}
	})
	return p
}

func (p *Process) start(env, command []string) {
	p.TB.Helper()
	log, err := os.OpenFile(p.outputFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		p.TB.Fatal(err)
	}
	defer log.Close()
	c := exec.Command(command[0], command[1:]...)
	c.Env, c.Stdout, c.Stderr = env, log, log
	if err := c.Start(); err != nil {
		p.TB.Fatal(err)
	}
	p.command = c
	p.Process = c.Process
}

// Restart sends SIGTERM, waits for the end of the process, and runs its command again.
func (p *Process) Restart() {
	p.TB.Helper()
	deadline := time.AfterFunc(time.Minute, func() { _ = p.Kill() })
	_ = p.Signal(syscall.SIGTERM)
	_ = p.command.Wait()
	if !deadline.Stop() {
		p.TB.Fatalf("%s did not end within a minute", p.command)
	}
	p.start(p.command.Env, p.command.Args)
}

// Rig describes nodes. It sets their names, addresses, and seeds by environment variables.
type Rig struct {
	Binary string            // default: the command of this tree
	Redis  *redistest.Server // default: a new one
	Origin string            // URL
	Config string            // YAML with the other keys
	Files  int               // that a node may open; default: the limit of this process
}

// Start starts a node, and waits until it is ready.
func (r Rig) Start(tb testing.TB) *Process {
	tb.Helper()
	return r.StartCluster(tb, 1)[0]
}

// StartCluster starts nodes, and waits until each is ready and has all in its ring.
func (r Rig) StartCluster(tb testing.TB, size int) (all Cluster) {
	tb.Helper()
	if r.Redis == nil {
		r.Redis = redistest.Start(tb)
	}
	member := func(i int, env ...string) *Process {
		return r.Serve(tb, fmt.Sprint("node-", i), append(env,
			"TENANTRY_CLUSTER_EXPECT="+strconv.Itoa(size), "TENANTRY_REDIS_ADDRESSES="+r.Redis.Addr())...)
	}
	seed := FreeAddress(tb)
	all = Cluster{member(0, "TENANTRY_LISTEN_GOSSIP="+seed)}
	for i := 1; i < size; i++ {
		all = append(all, member(i,
			"TENANTRY_LISTEN_GOSSIP="+FreeAddress(tb), "TENANTRY_CLUSTER_JOIN="+seed))
	}
	for _, n := range all {
		n.AwaitReady()
		if size == 1 {
			break // it may want a token for the next question
		}
		Until(tb, n.Name+" has the whole ring", func() bool {
			res, _ := n.Client.Ring(tb.Context(), "")
			return len(res.GetRing().GetMembers()) == size
		})
	}
	return all
}

// AsReplica is the variable for a node without Redis.
const AsReplica = "TENANTRY_REDIS_MODE=none"

// StartReplicas starts nodes with redis.mode none, and waits until each is ready.
func (r Rig) StartReplicas(tb testing.TB, size int) (all Cluster) {
	tb.Helper()
	for i := range size {
		all = append(all, r.Serve(tb, fmt.Sprint("node-", i), AsReplica))
	}
	for _, n := range all {
		n.AwaitReady()
	}
	return all
}

// AwaitReady waits until a node is ready.
func (p *Process) AwaitReady() {
	p.TB.Helper()
	Until(p.TB, p.Name+" is ready", func() bool { return Answers(p.Admin + "/readyz") })
}

// Serve starts a node with more variables, which name its bus. It does not wait.
func (r Rig) Serve(tb testing.TB, name string, env ...string) *Process {
	tb.Helper()
	if r.Binary == "" {
		r.Binary = Binary(tb)
	}
	rpc, admin, resp := FreeAddress(tb), FreeAddress(tb), FreeAddress(tb)
	configFile := WriteFile(tb, "tenantry.yaml", r.Config)
	command := []string{r.Binary, "serve", "--config", configFile}
	if r.Files > 0 {
		limit := fmt.Sprintf(`ulimit -n %d && exec "$@"`, r.Files)
		command = append([]string{"sh", "-c", limit, "sh"}, command...)
	}
	n := Spawn(tb, append(env,
		"TENANTRY_NODE_NAME="+name, "TENANTRY_ORIGIN_URL="+r.Origin,
		"TENANTRY_LISTEN_RPC="+rpc, "TENANTRY_LISTEN_ADMIN="+admin, "TENANTRY_LISTEN_RESP="+resp,
		"TENANTRY_TELEMETRY_LOG_LEVEL=warn", "TENANTRY_TELEMETRY_PPROF=true"), command...)
	n.URL, n.Admin, n.RESP = "http://"+rpc, "http://"+admin, resp
	n.Name, n.ConfigFile = name, configFile
	n.Client = NewClient(tb, client.Config{Nodes: []string{n.URL}})
	return n
}

// Get returns a page of the admin port.
func (p *Process) Get(path string) string {
	p.TB.Helper()
	page, err := p.Access.Fetch(p.Admin + path)
	if err != nil {
		p.TB.Fatal(err)
	}
	return page
}

// Metric returns the value of a series, or the sum of all series of a metric. It fails without one.
func (p *Process) Metric(name string) float64 {
	p.TB.Helper()
	sum, found := p.sum(name)
	if !found {
		p.TB.Fatal("the node has no metric " + name)
	}
	return sum
}

// MetricOrZero is Metric for a series that may not exist yet.
func (p *Process) MetricOrZero(name string) float64 {
	p.TB.Helper()
	sum, _ := p.sum(name)
	return sum
}

func (p *Process) sum(name string) (sum float64, found bool) {
	p.TB.Helper()
	for line := range strings.Lines(p.Get("/metrics")) {
		if strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{") {
			sum += p.Number(line[strings.LastIndex(line, " "):], " ")
			found = true
		}
	}
	return sum, found
}

// Number returns the number after a label in a text.
func (p *Process) Number(text, label string) (n float64) {
	p.TB.Helper()
	_, rest, _ := strings.Cut(text, label)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		p.TB.Fatalf("process %d has no number after %q: %v", p.Pid, label, err)
	}
	return n
}

// CPU returns the CPU time of the threads of the process.
func (p *Process) CPU() (total time.Duration) {
	p.TB.Helper()
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.Pid))
	for _, path := range threads {
		total += ThreadCPU(path)
	}
	if total == 0 {
		p.TB.Fatalf("/proc has no CPU time of process %d", p.Pid)
	}
	return total
}

// ThreadCPU returns the CPU time in a schedstat file, or 0 if its thread has ended.
func ThreadCPU(path string) (used time.Duration) {
	text, _ := os.ReadFile(path)
	_, _ = fmt.Sscan(string(text), &used)
	return used
}

// Peak returns the largest resident memory in MiB. It fails if the process has died.
func (p *Process) Peak() float64 {
	p.TB.Helper()
	return p.Status("VmHWM:")
}

// Status returns a size in the status of the process, in MiB.
func (p *Process) Status(label string) float64 {
	p.TB.Helper()
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid))
	return p.Number(string(status), label) / 1024
}

// ResetPeak begins a new measurement of the largest resident memory.
func (p *Process) ResetPeak() {
	p.TB.Helper()
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.Pid), []byte("5"), 0); err != nil {
		p.TB.Fatal(err)
	}
}

// Memory returns the bytes of the live heap and of the stacks. The second collection frees objects
// that finalizers and pools held during the first.
func (p *Process) Memory() float64 {
	p.TB.Helper()
	const profile = "/debug/pprof/heap?gc=1&debug=1"
	p.Get(profile)
	page := p.Get(profile)
	return p.Number(page, "\n# HeapAlloc = ") + p.Number(page, "\n# Stack = ")
}

// Goroutines returns the number of goroutines.
func (p *Process) Goroutines() float64 {
	p.TB.Helper()
	return p.Number(p.Get("/debug/pprof/goroutine?debug=1"), "goroutine profile: total ")
}

// Cluster is the nodes of one ring.
type Cluster []*Process

// Named returns the node with a name, or nil.
func (c Cluster) Named(name string) *Process {
	for _, n := range c {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// CPU returns the CPU time of all nodes.
func (c Cluster) CPU() (sum time.Duration) {
	for _, n := range c {
		sum += n.CPU()
	}
	return sum
}

// StartOrigin returns the URL of a server in this process.
func StartOrigin(tb testing.TB, h http.Handler) string {
	s := httptest.NewServer(h)
	tb.Cleanup(s.Close)
	return s.URL
}

// NewClient returns a client of the Go library, which closes at the end of the test.
func NewClient(tb testing.TB, cfg client.Config) *client.Client {
	tb.Helper()
	c, err := client.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

// FreeAddress returns an unused host:port on loopback.
func FreeAddress(tb testing.TB) string {
	tb.Helper()
	return "127.0.0.1:" + redistest.FreePort(tb)
}

// WriteFile writes a file into a temporary folder and returns its path.
func WriteFile(tb testing.TB, name, text string) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	return path
}

// Fetch returns the body of a page with status 200. It leaves no connection open.
func Fetch(url string) (string, error) { return Access{}.Fetch(url) }

// Access opens a protected port. Both fields are optional.
type Access struct {
	TLS   *tls.Config
	Token string
}

// Fetch is [Fetch] for a protected port.
func (a Access) Fetch(url string) (string, error) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	if a.Token != "" {
		req.Header.Set("Authorization", "Bearer "+a.Token)
	}
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: a.TLS}
	c := &http.Client{Transport: transport, Timeout: time.Minute}
	res, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, res.Status, body)
	}
	return string(body), err
}

// Answers reports whether a page has status 200.
func Answers(url string) bool {
	_, err := Fetch(url)
	return err == nil
}

// Until waits for a condition for at most a minute. Its pauses grow, which leaves the CPU to the
// servers.
func Until(tb testing.TB, what string, condition func() bool) {
	tb.Helper()
	end := time.After(time.Minute)
	for pause := time.Millisecond; !condition(); pause = min(2*pause, 100*time.Millisecond) {
		select {
		case <-time.After(pause):
		case <-end:
			tb.Fatal("timed out waiting until " + what)
		}
	}
}

// MaxCallers is the number of concurrent calls for which a [Decider] keeps connections.
const MaxCallers = 200

// Decider asks a node for decisions, without the library.
type Decider = tenantryv1connect.EntitlementServiceClient

// NewDecider returns a decider for a node.
func NewDecider(tb testing.TB, n *Process) Decider {
	transport := &http.Transport{MaxIdleConnsPerHost: MaxCallers}
	tb.Cleanup(transport.CloseIdleConnections)
	c := &http.Client{Transport: transport, Timeout: time.Minute}
	return tenantryv1connect.NewEntitlementServiceClient(c, n.URL)
}

// Reload replaces a text in the configuration of a node, and sends SIGHUP.
func (p *Process) Reload(old, changed string) {
	text, _ := os.ReadFile(p.ConfigFile)
	next := WriteFile(p.TB, "next.yaml", strings.Replace(string(text), old, changed, 1))
	if err := os.Rename(next, p.ConfigFile); err != nil {
		p.TB.Fatal(err)
	}
	if err := p.Signal(syscall.SIGHUP); err != nil {
		p.TB.Fatal(err)
	}
}

// AwaitOutput returns the output of a process once it has a text.
func (p *Process) AwaitOutput(text string) string {
	p.TB.Helper()
	Until(p.TB, "the output has "+text, func() bool { return strings.Contains(p.Output(), text) })
	return p.Output()
}

// Output returns all that the process has printed.
func (p *Process) Output() string {
	output, _ := os.ReadFile(p.outputFile)
	return string(output)
}
