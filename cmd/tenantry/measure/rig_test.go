package measure

import (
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
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// binary returns the path of the command tenantry. The first call builds it.
var binary func() (string, error)

func TestMain(m *testing.M) {
	if name := os.Getenv(yardstickVar); name != "" {
		panic(serveYardstick(name))
	}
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
	if _, err := runGo("build", "-buildvcs=false", "-o", path, command); err != nil {
		return "", err
	}
	// "go test" reuses a result until a file changes that the test has looked at.
	sources, err := runGo("list", "-deps", "-f",
		"{{with .Module}}{{if .Main}}{{$.Dir}}{{end}}{{end}}", command)
	for source := range strings.Lines(sources) {
		_, _ = os.ReadDir(strings.TrimSpace(source))
	}
	return path, err
}

func runGo(args ...string) (string, error) {
	c := exec.Command("go", args...)
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := c.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("go %s: %w\n%s", args[0], err, exit.Stderr)
	}
	return string(out), err
}

func tenantry(tb testing.TB) string {
	tb.Helper()
	path, err := binary()
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

// process is a server in a process of its own: a node or a yardstick.
type process struct {
	*os.Process

	tb         testing.TB
	url, admin string // of the RPC port and of the admin port
	resp       string // host:port of the Redis protocol
	outputFile string

	// Only a node has these.
	name       string
	configFile string
	client     *client.Client
}

// spawn runs a command until the end of the test. A failed test prints the end of its output.
func spawn(tb testing.TB, env []string, command ...string) *process {
	tb.Helper()
	log, err := os.Create(filepath.Join(tb.TempDir(), "log"))
	if err != nil {
		tb.Fatal(err)
	}
	defer log.Close()
	c := exec.Command(command[0], command[1:]...)
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), env...), log, log
	if err := c.Start(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
		if tb.Failed() {
			text, _ := os.ReadFile(log.Name())
			tb.Logf("%s:\n%s", c, text[max(0, len(text)-16<<10):])
		}
	})
	return &process{Process: c.Process, tb: tb, outputFile: log.Name()}
}

// rig describes nodes. It sets their names, addresses, and seeds by environment variables.
type rig struct {
	binary string            // default: the command of this tree
	redis  *redistest.Server // default: a new one
	origin string            // URL
	config string            // YAML with the other keys
	files  int               // that a node may open; default: the limit of this process
}

// start starts a node, and waits until it is ready.
func (r rig) start(tb testing.TB) *process {
	tb.Helper()
	return r.startCluster(tb, 1)[0]
}

// startCluster starts nodes, and waits until each is ready and has all in its ring.
func (r rig) startCluster(tb testing.TB, size int) (all cluster) {
	tb.Helper()
	if r.redis == nil {
		r.redis = redistest.Start(tb)
	}
	if r.binary == "" {
		r.binary = tenantry(tb)
	}
	seed := freeAddress(tb)
	all = cluster{r.serve(tb, "node-0", size, "TENANTRY_LISTEN_GOSSIP="+seed)}
	for i := 1; i < size; i++ {
		all = append(all, r.serve(tb, fmt.Sprint("node-", i), size,
			"TENANTRY_LISTEN_GOSSIP="+freeAddress(tb), "TENANTRY_CLUSTER_JOIN="+seed))
	}
	for _, n := range all {
		until(tb, n.name+" is ready", func() bool { return answers(n.admin + "/readyz") })
		if size == 1 {
			break // it may want a token for the next question
		}
		until(tb, n.name+" has the whole ring", func() bool {
			res, _ := n.client.Ring(tb.Context(), "")
			return len(res.GetRing().GetMembers()) == size
		})
	}
	return all
}

func (r rig) serve(tb testing.TB, name string, size int, env ...string) *process {
	tb.Helper()
	rpc, admin, resp := freeAddress(tb), freeAddress(tb), freeAddress(tb)
	configFile := writeFile(tb, "tenantry.yaml", r.config)
	command := []string{r.binary, "serve", "--config", configFile}
	if r.files > 0 {
		limit := fmt.Sprintf(`ulimit -n %d && exec "$@"`, r.files)
		command = append([]string{"sh", "-c", limit, "sh"}, command...)
	}
	n := spawn(tb, append(env,
		"TENANTRY_NODE_NAME="+name, "TENANTRY_CLUSTER_EXPECT="+strconv.Itoa(size),
		"TENANTRY_LISTEN_RPC="+rpc, "TENANTRY_LISTEN_ADMIN="+admin, "TENANTRY_LISTEN_RESP="+resp,
		"TENANTRY_REDIS_ADDRESSES="+r.redis.Addr(), "TENANTRY_ORIGIN_URL="+r.origin,
		"TENANTRY_TELEMETRY_LOG_LEVEL=warn", "TENANTRY_TELEMETRY_PPROF=true"), command...)
	n.url, n.admin, n.resp = "http://"+rpc, "http://"+admin, resp
	n.name, n.configFile = name, configFile
	n.client = newClient(tb, client.Config{Nodes: []string{n.url}})
	return n
}

// get returns a page of the admin port.
func (p *process) get(path string) string {
	p.tb.Helper()
	page, err := fetch(p.admin + path)
	if err != nil {
		p.tb.Fatal(err)
	}
	return page
}

// metric returns the value of a series, or the sum of all series of a metric. It fails without one.
func (p *process) metric(name string) float64 {
	p.tb.Helper()
	sum, found := p.sum(name)
	if !found {
		p.tb.Fatal("the node has no metric " + name)
	}
	return sum
}

// metricOrZero is metric for a series that may not exist yet.
func (p *process) metricOrZero(name string) float64 {
	p.tb.Helper()
	sum, _ := p.sum(name)
	return sum
}

func (p *process) sum(name string) (sum float64, found bool) {
	p.tb.Helper()
	for line := range strings.Lines(p.get("/metrics")) {
		if strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{") {
			sum += p.number(line[strings.LastIndex(line, " "):], " ")
			found = true
		}
	}
	return sum, found
}

// number returns the number after a label in a text.
func (p *process) number(text, label string) (n float64) {
	p.tb.Helper()
	_, rest, _ := strings.Cut(text, label)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		p.tb.Fatalf("process %d has no number after %q: %v", p.Pid, label, err)
	}
	return n
}

// cpu returns the CPU time of the threads of the process.
func (p *process) cpu() (total time.Duration) {
	p.tb.Helper()
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.Pid))
	for _, path := range threads {
		total += threadCPU(path)
	}
	if total == 0 {
		p.tb.Fatalf("/proc has no CPU time of process %d", p.Pid)
	}
	return total
}

// threadCPU returns the CPU time in a schedstat file, or 0 if its thread has ended.
func threadCPU(path string) (used time.Duration) {
	text, _ := os.ReadFile(path)
	_, _ = fmt.Sscan(string(text), &used)
	return used
}

// peak returns the largest resident memory in MiB. It fails if the process has died.
func (p *process) peak() float64 {
	p.tb.Helper()
	return p.status("VmHWM:")
}

// status returns a size in the status of the process, in MiB.
func (p *process) status(label string) float64 {
	p.tb.Helper()
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid))
	return p.number(string(status), label) / 1024
}

// resetPeak begins a new measurement of the largest resident memory.
func (p *process) resetPeak() {
	p.tb.Helper()
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.Pid), []byte("5"), 0); err != nil {
		p.tb.Fatal(err)
	}
}

// memory returns the bytes of the live heap and of the stacks. The second collection frees objects
// that finalizers and pools held during the first.
func (p *process) memory() float64 {
	p.tb.Helper()
	const profile = "/debug/pprof/heap?gc=1&debug=1"
	p.get(profile)
	page := p.get(profile)
	return p.number(page, "\n# HeapAlloc = ") + p.number(page, "\n# Stack = ")
}

func (p *process) goroutines() float64 {
	p.tb.Helper()
	return p.number(p.get("/debug/pprof/goroutine?debug=1"), "goroutine profile: total ")
}

// cluster is the nodes of one ring.
type cluster []*process

func (c cluster) named(name string) *process {
	for _, n := range c {
		if n.name == name {
			return n
		}
	}
	return nil
}

// cpu returns the CPU time of all nodes.
func (c cluster) cpu() (sum time.Duration) {
	for _, n := range c {
		sum += n.cpu()
	}
	return sum
}

// startOrigin returns the URL of a server in this process.
func startOrigin(tb testing.TB, h http.Handler) string {
	s := httptest.NewServer(h)
	tb.Cleanup(s.Close)
	return s.URL
}

func newClient(tb testing.TB, cfg client.Config) *client.Client {
	tb.Helper()
	c, err := client.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

func freeAddress(tb testing.TB) string {
	tb.Helper()
	return "127.0.0.1:" + redistest.FreePort(tb)
}

// writeFile writes a file into a temporary folder and returns its path.
func writeFile(tb testing.TB, name, text string) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	return path
}

// fetch returns the body of a page with status 200. It leaves no connection open.
func fetch(url string) (string, error) {
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	res, err := c.Get(url)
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

func answers(url string) bool {
	_, err := fetch(url)
	return err == nil
}

// until waits for a condition for at most a minute. Its pauses grow, which leaves the CPU to the
// servers.
func until(tb testing.TB, what string, condition func() bool) {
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
