package node

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const (
	crmAddr    = outsideIP + ":9002"
	crmLatency = 100 * time.Millisecond
	// crmHeaders is about the size of the headers of a request and its response.
	crmHeaders = 300
	// Role r permits all operations but number r. Operation n costs 1 + n % 3.
	crmRoles, crmOperations = 5, 20
)

// crmService is an origin with the routes and events of the presets for crm.
type crmService struct {
	bus     *fakeBus
	workers chan struct{} // has an element for each busy one

	mu      sync.Mutex
	tenants map[string]*crmTenant
	latency time.Duration
	proxies map[string]*originProxy // by the IP address of a node; see failFor
}

type crmTenant struct {
	users []crmUser
	// The changes of all statuses and of all balances. They are the ETags of the lists.
	statusEdits, balanceEdits int
	hangs                     bool // its balances get no response
	inFlight                  int
	balanceReads              int // of single balances
	load                      crmLoad
}

type crmUser struct {
	isSuspended                   bool
	role, credits                 int
	statusVersion, balanceVersion int
}

// crmLoad is the work of the service. Bytes include the events that it has published.
type crmLoad struct {
	requests, bytes  int
	bytesWithoutTags int // if each 304 had been a 200
	mostInFlight     int
}

func (l *crmLoad) add(other crmLoad) {
	l.requests += other.requests
	l.bytes += other.bytes
	l.bytesWithoutTags += other.bytesWithoutTags
	l.mostInFlight = max(l.mostInFlight, other.mostInFlight)
}

// withCRM runs a test in a cluster whose configuration is a file. The origin has no tenants yet.
func withCRM(t *testing.T, nodes int, file string, test func(c *testCluster, s *crmService)) {
	t.Helper()
	parsed, err := config.Options{}.Parse("c.yaml", []byte(file), nil)
	if err != nil {
		t.Fatal(err)
	}
	inBubble(t, nodes, func(c *testCluster) {
		s := &crmService{
			bus: c.bus, workers: make(chan struct{}, 1000), tenants: make(map[string]*crmTenant),
			latency: crmLatency, proxies: make(map[string]*originProxy),
		}
		go http.Serve(c.outside.listen(crmAddr), s)
		test(c, s)
	}, func(cfg *config.Config) {
		cfg.Origin.URL = "http://" + crmAddr
		cfg.Kinds = parsed.Kinds
		cfg.Origin.Timeout = parsed.Origin.Timeout
		cfg.Coherence.Grace = parsed.Coherence.Grace
		cfg.Limits = parsed.Limits
		cfg.Tenants = parsed.Tenants
		cfg.Decisions = parsed.Decisions
		cfg.Gateway = parsed.Gateway
		cfg.Telemetry = parsed.Telemetry
		cfg.Listen.RESP = config.Address(strings.Replace(string(cfg.Listen.RPC), "7070", "6380", 1))
	})
}

// add adds a tenant whose users may do anything but operation 0, and have many credits.
func (s *crmService) add(tenant string, users int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &crmTenant{users: make([]crmUser, users)}
	for i := range t.users {
		t.users[i].credits = 1000
	}
	s.tenants[tenant] = t
}

// limitWorkers makes further requests wait while that many are in progress.
func (s *crmService) limitWorkers(n int) {
	for range cap(s.workers) - n {
		s.workers <- struct{}{}
	}
}

// setLatency sets the time that further requests take a worker.
func (s *crmService) setLatency(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latency = d
}

// failFor passes further requests of some nodes to a handler. The proxy counts them.
func (s *crmService) failFor(fault http.HandlerFunc, nodes ...*testNode) *originProxy {
	proxy := new(originProxy)
	proxy.set(fault)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range nodes {
		s.proxies[n.host.ip] = proxy
	}
	return proxy
}

// edit calls a function with the service locked.
func (s *crmService) edit(tenant string, edit func(*crmTenant)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	edit(s.tenants[tenant])
}

func (s *crmService) user(tenant string, user int) (u crmUser) {
	s.edit(tenant, func(t *crmTenant) { u = t.users[user] })
	return u
}

// takeLoad returns the load of some tenants since the last call.
func (s *crmService) takeLoad(tenants ...string) (sum crmLoad) {
	for _, tenant := range tenants {
		s.edit(tenant, func(t *crmTenant) {
			sum.add(t.load)
			t.load = crmLoad{}
		})
	}
	return sum
}

func crmUserName(user int) string        { return "u" + strconv.Itoa(user) }
func crmOperationName(number int) string { return "crm.leads.action" + strconv.Itoa(number) }
func crmCost(operation int) int          { return 1 + operation%3 }

func (u *crmUser) may(operation int) bool {
	return !u.isSuspended && u.role != operation && u.credits >= crmCost(operation)
}

// debit takes the cost of an operation if the balance covers it, and publishes the rest.
func (s *crmService) debit(tenant string, user, operation int) {
	s.edit(tenant, func(t *crmTenant) {
		u := &t.users[user]
		if u.credits < crmCost(operation) {
			return
		}
		u.credits -= crmCost(operation)
		u.balanceVersion++
		t.balanceEdits++
		s.publish(tenant, "credit-balances", u.balanceVersion, t.appendBalance(nil, user))
	})
}

// changeUser changes the status or the role of a user, and publishes it.
func (s *crmService) changeUser(tenant string, user int, change func(*crmUser)) {
	s.edit(tenant, func(t *crmTenant) {
		u := &t.users[user]
		change(u)
		u.statusVersion++
		t.statusEdits++
		s.publish(tenant, "users", u.statusVersion, t.appendStatus(nil, user))
	})
}

// changeSilently suspends a user without an event.
func (s *crmService) changeSilently(tenant string, user int) {
	s.edit(tenant, func(t *crmTenant) {
		t.users[user].isSuspended = true
		t.users[user].statusVersion++
		t.statusEdits++
	})
}

// publish needs mu.
func (s *crmService) publish(tenant, topic string, version int, document []byte) {
	event := fmt.Sprintf(`{"version":%d,"data":%s}`, version+1, document)
	size := len(tenant) + len(topic) + len(event)
	s.tenants[tenant].load.add(crmLoad{bytes: size, bytesWithoutTags: size})
	s.bus.publish(tenant, topic, event)
}

func (t *crmTenant) appendStatus(b []byte, user int) []byte {
	u, status := &t.users[user], "active"
	if u.isSuspended {
		status = "suspended"
	}
	const document = `{"version":%d,"userId":"u%d","status":%q,"roles":["r%d"]}`
	return fmt.Appendf(b, document, u.statusVersion+1, user, status, u.role)
}

func (t *crmTenant) appendBalance(b []byte, user int) []byte {
	u := &t.users[user]
	const document = `{"version":%d,"userId":"u%d","availableCredits":%d}`
	return fmt.Appendf(b, document, u.balanceVersion+1, user, u.credits)
}

func appendRole(b []byte, role int) []byte {
	var permissions []string
	for operation := range crmOperations {
		if operation != role {
			permissions = append(permissions, strconv.Quote(crmOperationName(operation)))
		}
	}
	const document = `{"version":1,"roleId":"r%d","permissions":[%s]}`
	return fmt.Appendf(b, document, role, strings.Join(permissions, ","))
}

func appendCost(b []byte, operation int) []byte {
	const document = `{"version":1,"operationCode":%q,"creditCost":%d}`
	return fmt.Appendf(b, document, crmOperationName(operation), crmCost(operation))
}

func appendConfig(b []byte, number int) []byte {
	return fmt.Appendf(b, `{"version":1,"name":"c%d","value":"USD"}`, number)
}

// crmTable describes the documents of a kind. Their keys are a prefix and a number.
type crmTable struct {
	prefix      string
	size, edits int
	appendItem  func(b []byte, number int) []byte
}

func (t *crmTenant) table(list string) crmTable {
	switch list {
	case "user-status":
		return crmTable{"u", len(t.users), t.statusEdits, t.appendStatus}
	case "credit-balances", "users":
		return crmTable{"u", len(t.users), t.balanceEdits, t.appendBalance}
	case "roles":
		return crmTable{"r", crmRoles, 0, appendRole}
	case "credit-configs":
		return crmTable{"crm.leads.action", crmOperations, 0, appendCost}
	}
	return crmTable{"c", 3, 0, appendConfig}
}

// respond returns the response to a path below the tenant, and counts it. It needs mu.
func (t *crmTenant) respond(path, knownTag string) (status int, tag string, body []byte) {
	list, key, _ := strings.Cut(strings.TrimSuffix(path, "/credits"), "/")
	table := t.table(list)
	number, err := strconv.Atoi(strings.TrimPrefix(key, table.prefix))
	status = http.StatusOK
	switch {
	case key == "":
		body = append(body, '[')
		for i := range table.size {
			body = append(table.appendItem(body, i), ',')
		}
		body[len(body)-1] = ']'
		tag = fmt.Sprintf(`"%d"`, table.edits)
	case err != nil || number >= table.size:
		status = http.StatusNotFound
		body = []byte("{}")
	default:
		body = table.appendItem(nil, number)
		version, _, _ := strings.Cut(strings.TrimPrefix(string(body), `{"version":`), ",")
		tag = strconv.Quote(version)
	}
	work := crmLoad{requests: 1, bytesWithoutTags: crmHeaders + len(body)}
	if tag != "" && tag == knownTag {
		status = http.StatusNotModified
		body = nil
	}
	work.bytes = crmHeaders + len(body)
	t.load.add(work)
	return status, tag, body
}

// ServeHTTP reads its data halfway through the latency.
func (s *crmService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ip, _, _ := strings.Cut(r.RemoteAddr, ":")
	s.mu.Lock()
	proxy := s.proxies[ip]
	s.mu.Unlock()
	if proxy != nil {
		proxy.ServeHTTP(w, r)
		return
	}
	if r.URL.Path == "/" {
		http.NotFound(w, r)
		return
	}
	tenant, path, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/api/tenants/"), "/")
	var hangs bool
	var latency time.Duration
	s.edit(tenant, func(t *crmTenant) {
		latency = s.latency
		t.inFlight++
		if strings.HasSuffix(path, "/credits") {
			t.balanceReads++
		}
		hangs = t.hangs && strings.HasSuffix(path, "/credits")
	})
	defer s.edit(tenant, func(t *crmTenant) { t.inFlight-- })
	// A read that timed out and the one that takes its slot get here in the same instant, in any
	// order. So the count is taken after that instant.
	time.AfterFunc(time.Nanosecond, func() {
		s.edit(tenant, func(t *crmTenant) { t.load.add(crmLoad{mostInFlight: t.inFlight}) })
	})
	if hangs {
		<-r.Context().Done()
		return
	}
	s.workers <- struct{}{}
	defer func() { <-s.workers }()
	time.Sleep(latency / 2)
	var status int
	var tag string
	var body []byte
	s.edit(tenant, func(t *crmTenant) {
		status, tag, body = t.respond(path, r.Header.Get("If-None-Match"))
	})
	time.Sleep(latency / 2)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("ETag", tag)
	w.WriteHeader(status)
	w.Write(body)
}
