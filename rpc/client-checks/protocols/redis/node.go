package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// namespace is the first part of the channels. Another node uses the same Redis.
const namespace = "clients"

// node is a node with its origin, which has one item.
type node struct {
	bus         *redis.Client
	admin, resp string // ports
	token       string
	authority   *tlstest.Authority
	args        []string
	cmd         *exec.Cmd
	cost        atomic.Int64 // and the version of the item
}

// key is the key of the item in the Redis protocol, and value its value.
const key = "123:credit-config:crm.leads.create"

func (n *node) value() string { return fmt.Sprintf(`{"cost":%d}`, n.cost.Load()) }

// newNode writes the configuration of a node with TLS and tokens, and starts the node.
func newNode(folder, redisPort, rpc, admin, resp string) (*node, error) {
	bus := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + redisPort})
	n := &node{bus: bus, admin: admin, resp: resp}
	n.cost.Store(1)
	n.authority = tlstest.NewAuthority(folder)
	pair := n.authority.Issue("127.0.0.1", "localhost")
	origin := httptest.NewServer(http.HandlerFunc(n.serveOrigin))
	tokens, file := filepath.Join(folder, "tokens.yaml"), filepath.Join(folder, "clients.yaml")
	token, err := exec.Command("bin/tenantry", "token", "new", "--name", "clients", "--tenants", "123",
		"--file", tokens).Output()
	if err != nil {
		return nil, err
	}
	n.token = strings.TrimSpace(string(token))
	n.args = []string{"serve", "--config", file}
	text := fmt.Sprintf(`
listen:
  {rpc: "127.0.0.1:%s", admin: "127.0.0.1:%s", resp: "127.0.0.1:%s", gossip: "127.0.0.1:0"}
tls: {cert: %q, key: %q}
auth: {mode: tokens, tokens_file: %q}
redis: {addresses: ["127.0.0.1:%s"], namespace: %s}
origin: {url: %q}
`, rpc, admin, resp, pair.Cert, pair.Key, tokens, redisPort, namespace, origin.URL)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, err
	}
	return n, n.start()
}

func (n *node) serveOrigin(w http.ResponseWriter, r *http.Request) {
	item := fmt.Sprintf(`{"operationCode":"crm.leads.create","creditCost":%d,"version":%[1]d}`,
		n.cost.Load())
	switch r.URL.Path {
	case "/api/tenants/123/credit-configs":
		fmt.Fprint(w, "["+item+"]")
	case "/api/tenants/123/credit-configs/crm.leads.create":
		fmt.Fprint(w, item)
	default:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "{}")
	}
}

// start starts the node, and returns when it is ready.
func (n *node) start() error {
	n.cmd = exec.Command("bin/tenantry", n.args...)
	n.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var log bytes.Buffer
	n.cmd.Stderr = &log
	if err := n.cmd.Start(); err != nil {
		return err
	}
	err := eventually(func() error { _, err := n.get("/readyz"); return err })
	if err != nil {
		n.kill()
		err = fmt.Errorf("the node is not ready: %w\n%s", err, log.String())
	}
	return err
}

func (n *node) kill() {
	_ = n.cmd.Process.Kill()
	_ = n.cmd.Wait()
}

// restart kills the node, and starts it after the item has changed.
func (n *node) restart() error {
	n.kill()
	n.cost.Add(1)
	return n.start()
}

// change changes the item, and publishes an event.
func (n *node) change() error {
	cost := n.cost.Add(1)
	event := fmt.Sprintf(`{"eventId":"%d","eventType":"credit-config-changed","tenantId":"123",`+
		`"version":%[1]d,"data":{"operationCode":"crm.leads.create","newValue":%[1]d}}`, cost)
	return n.bus.Publish(context.Background(), namespace+":123:credit-configs", event).Err()
}

// loseEvent changes the item without an event. The node notices that it may have lost one, because
// its subscriptions break.
func (n *node) loseEvent() error {
	n.cost.Add(1)
	return n.bus.Do(context.Background(), "CLIENT", "KILL", "TYPE", "pubsub").Err()
}

// reads returns how often clients have read an item over the Redis protocol.
func (n *node) reads() (int, error) {
	text, err := n.get("/metrics")
	if err != nil {
		return 0, err
	}
	sum := 0
	for _, m := range regexp.MustCompile(`(?m)^tenantry_requests_total\{.*method="resp/GET"\} (\d+)`).
		FindAllStringSubmatch(text, -1) {
		count, _ := strconv.Atoi(m[1])
		sum += count
	}
	return sum, nil
}

// get reads a page of the admin port.
func (n *node) get(path string) (string, error) {
	r, _ := http.NewRequest(http.MethodGet, "https://127.0.0.1:"+n.admin+path, nil)
	r.Header.Set("Authorization", "Bearer "+n.token)
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: trust(n.authority)}
	res, err := transport.RoundTrip(r)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	var body bytes.Buffer
	if _, err := body.ReadFrom(res.Body); err != nil {
		return "", err
	}
	if res.StatusCode != http.StatusOK {
		return "", errors.New(res.Status + " " + body.String())
	}
	return body.String(), nil
}

func trust(a *tlstest.Authority) *tls.Config { return &tls.Config{RootCAs: a.Pool()} }

// eventually repeats an action until it succeeds, or returns its last error.
func eventually(do func() error) error {
	end := time.Now().Add(timeout)
	for {
		err := do()
		if err == nil || time.Now().After(end) {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
}
