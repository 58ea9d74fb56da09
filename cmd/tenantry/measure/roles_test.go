package measure

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// rolesConfig turns off the audit and the second read of new data. Both would run during the round
// of another customer.
const rolesConfig = crowdConfig + "\norigin: {max_lag: 0s}\ntelemetry: {audit_per_second: 0}\n"

// BenchmarkRoles measures decisions for customers of each size, through each interface. "one" asks
// for one operation, "pipeline" for 16 in as many commands, and "menu" for 200 in a call. The
// figures are the CPU time of the process that decides. It checks each answer.
func BenchmarkRoles(b *testing.B) {
	origin := startCustomers(b)
	node := nodetest.Rig{Origin: origin, Config: rolesConfig}.Start(b)
	loadCustomers(b, node)
	atNode := func(name string, calls int, ask func(*testing.B, *nodetest.Process, customer) side) {
		b.Run(name, func(b *testing.B) {
			compareCustomers(b, calls, func(c customer) side { return ask(b, node, c) })
		})
	}
	atNode("one/connect", 2000, oneOverConnect)
	atNode("one/rest", 2000, func(b *testing.B, n *nodetest.Process, c customer) side {
		return askedOverHTTP(b, n, repeated(c.menu(), 2000), restAPI)
	})
	atNode("one/redis", 2000, oneOverRedis)
	atNode("pipeline/redis", 400, pipelineOverRedis)
	atNode("menu/connect", 80, menuOverConnect)
	atNode("menu/rest", 80, menuOverREST)
	atNode("menu/redis", 80, menuOverRedis)
	b.Run("previous", func(b *testing.B) { comparePrevious(b, origin, node) })
	b.Run("near", func(b *testing.B) { measureNearCaches(b, node) })
	b.Run("forwarded", func(b *testing.B) { measureForwardedMenus(b, origin) })
	b.Run("batchget", measureForwardedBatchGet)
	b.Run("current/http", func(b *testing.B) { measureBusyCaller(b, startCurrentOverHTTP(b)) })
	b.Run("current/postgres", func(b *testing.B) {
		c, _ := startCurrentOverPostgres(b)
		measureBusyCaller(b, c)
	})
}

func compareCustomers(b *testing.B, calls int, sideOf func(customer) side) {
	var entrants []entrant
	for _, c := range customers() {
		entrants = append(entrants, entrant{c.String(), sideOf(c), 1})
	}
	(&duel{callers: 8, calls: fewer(calls)}).compare(b, entrants)
}

func repeated(questions []crowdQuestion, count int) (all []crowdQuestion) {
	for len(all) < count {
		all = append(all, questions...)
	}
	return all
}

// checkMenu returns an error unless a batch has the right answers.
func checkMenu[T any](menu []crowdQuestion, results []T, isAllowed func(T) bool) error {
	if len(results) != len(menu) {
		return fmt.Errorf("%d answers to %d questions", len(results), len(menu))
	}
	for i := range menu {
		if err := menu[i].check(isAllowed(results[i])); err != nil {
			return err
		}
	}
	return nil
}

func oneOverConnect(b *testing.B, n *nodetest.Process, c customer) side {
	decider, menu := nodetest.NewDecider(b, n), c.menu()
	return side{cpu: n.CPU, call: func(i int) error {
		q := &menu[i%len(menu)]
		res, err := decider.Authorize(b.Context(),
			&tenantryv1.AuthorizeRequest{Tenant: q.tenant, Operation: q.operation, UserId: q.user})
		if err != nil {
			return err
		}
		return q.check(res.GetAllowed())
	}}
}

func newRedisClient(b *testing.B, n *nodetest.Process) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: n.RESP, Protocol: 3, ReadTimeout: time.Minute})
	b.Cleanup(func() { _ = client.Close() })
	return client
}

func oneOverRedis(b *testing.B, n *nodetest.Process, c customer) side {
	client, menu := newRedisClient(b, n), c.menu()
	return side{cpu: n.CPU, call: func(i int) error {
		q := &menu[i%len(menu)]
		reply, err := client.Do(b.Context(), "TENANTRY.AUTHORIZE", q.tenant, q.operation, q.user).Result()
		if err != nil {
			return err
		}
		return q.check(isYesOverRedis(reply))
	}}
}

func isYesOverRedis(reply any) bool { return reply.(map[any]any)["allowed"].(bool) }

func pipelineOverRedis(b *testing.B, n *nodetest.Process, c customer) side {
	return pipelined(b, n, repeated(c.menu(), 1000*pipelineDepth), "TENANTRY.AUTHORIZE")
}

func menuOverConnect(b *testing.B, n *nodetest.Process, c customer) side {
	return questionsOverConnect(b, n, c.menu())
}

func questionsOverConnect(b *testing.B, n *nodetest.Process, menu []crowdQuestion) side {
	decider := tenantryv1connect.NewDecisionServiceClient(newCaller(b, n.URL).client, n.URL,
		connect.WithAcceptCompression("gzip", nil, nil))
	req := &tenantryv1.AuthorizeManyRequest{
		Tenant: menu[0].tenant, UserId: menu[0].user, Operations: operationsOf(menu),
	}
	return side{cpu: n.CPU, call: func(int) error {
		res, err := decider.AuthorizeMany(b.Context(), req)
		if err != nil {
			return err
		}
		return checkMenu(menu, res.GetResults(), (*tenantryv1.AuthorizeManyResult).GetAllowed)
	}}
}

func menuOverREST(b *testing.B, n *nodetest.Process, c customer) side {
	client, menu := newCaller(b, n.URL).client, c.menu()
	body := fmt.Sprintf(`{"userId":%q,"operations":%s}`, theMember, jsonList(operationsOf(menu)))
	type result struct{ Allowed bool }
	return side{cpu: n.CPU, call: func(int) error {
		req := post(b.Context(), n.URL+"/api/authorize", body)
		req.Header = http.Header{"X-Tenant-Id": {c.String()}, "Content-Type": {"application/json"}}
		res, err := client.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		var answer struct{ Results []result }
		if err := json.NewDecoder(res.Body).Decode(&answer); err != nil {
			return err
		}
		return checkMenu(menu, answer.Results, func(r result) bool { return r.Allowed })
	}}
}

func menuOverRedis(b *testing.B, n *nodetest.Process, c customer) side {
	client, menu := newRedisClient(b, n), c.menu()
	args := []any{"TENANTRY.AUTHORIZEMANY", c.String(), theMember, "OPERATIONS"}
	for _, q := range menu {
		args = append(args, q.operation)
	}
	return side{cpu: n.CPU, call: func(int) error {
		reply, err := client.Do(b.Context(), args...).Result()
		if err != nil {
			return err
		}
		return checkMenu(menu, reply.(map[any]any)["results"].([]any), isYesOverRedis)
	}}
}

// inCalls returns an entrant for a duel of one call. That makes some calls of a side.
func inCalls(b *testing.B, name string, s side, calls int) entrant {
	calls = fewer(calls)
	return entrant{name, side{cpu: s.cpu, call: func(int) error {
		(&duel{callers: min(8, calls), calls: calls}).round(b, &side{call: s.call})
		return nil
	}}, calls}
}

// comparePrevious asks a node and one of the previous release.
func comparePrevious(b *testing.B, origin string, ours *nodetest.Process) {
	previous := nodetest.Rig{Binary: previousBinary, Origin: origin, Config: rolesConfig}.Start(b)
	loadCustomers(b, previous)
	var entrants []entrant
	for name, n := range map[string]*nodetest.Process{"ours": ours, previousSide: previous} {
		entrants = append(entrants,
			inCalls(b, name+"-one-1x10", oneOverConnect(b, n, customer{1, 10}), 4000),
			inCalls(b, name+"-pipeline-1x10", pipelineOverRedis(b, n, customer{1, 10}), 1000),
			inCalls(b, name+"-one-20x500", oneOverConnect(b, n, customer{20, 500}), 1000),
			inCalls(b, name+"-menu-5x200", menuOverConnect(b, n, customer{5, 200}), 80),
			inCalls(b, name+"-menu-200x200", menuOverConnect(b, n, customer{200, 200}), 4))
	}
	(&duel{callers: 1, calls: 1}).compare(b, entrants)
}

// measureForwardedMenus asks a node that is no owner and has no hot cache. It counts the calls to
// the owners, also for menus without a yes, which they confirm.
func measureForwardedMenus(b *testing.B, origin string) {
	const config = rolesConfig + "limits: {hot_bytes: 0B}\ndecisions: {confirm_no: true}"
	nodes := nodetest.Rig{Origin: origin, Config: config}.StartCluster(b, 3)
	for _, n := range nodes {
		loadCustomers(b, n)
	}
	const peerCalls = `tenantry_requests_total{code="ok",method="tenantry.v1.PeerService/Get"}`
	countCalls := func() (sum float64) {
		for _, n := range nodes {
			sum += n.MetricOrZero(peerCalls)
		}
		return sum
	}
	var entrants []entrant
	calls := make(map[string]float64)
	for _, c := range []customer{{5, 200}, {200, 200}} {
		ring, err := nodes[0].Client.Ring(b.Context(), c.String())
		if err != nil {
			b.Fatal(err)
		}
		isOther := func(n *nodetest.Process) bool { return !slices.Contains(ring.GetOwners(), n.Name) }
		owner, other := nodes.Named(ring.GetOwners()[0]), nodes[slices.IndexFunc(nodes, isOther)]
		denied := c.menu()
		for i := range denied {
			denied[i].user, denied[i].allowed = theGuest, false
		}
		for name, s := range map[string]side{
			c.String():             menuOverConnect(b, other, c),
			"denied-" + c.String(): questionsOverConnect(b, other, denied),
		} {
			var counts []float64 // nodes have other reasons for a call now and then
			for range 9 {
				before := countCalls()
				(&duel{callers: 1, calls: 1}).round(b, &s)
				counts = append(counts, countCalls()-before)
			}
			calls[name] = median(counts)
		}
		for name, n := range map[string]*nodetest.Process{"owner-": owner, "other-": other} {
			s := menuOverConnect(b, n, c)
			s.cpu = nodes.CPU
			entrants = append(entrants, entrant{name + c.String(), s, 1})
		}
	}
	(&duel{callers: 8, calls: fewer(80)}).compare(b, entrants)
	for name, perMenu := range calls {
		if perMenu == 0 {
			b.Errorf("%s: the nodes count no calls", name)
		}
		b.ReportMetric(perMenu, name+"-calls")
	}
}

// measureForwardedBatchGet reads 1,000 entries in a call, at an owner and at another node
// without a hot cache. The figures are the CPU time of all nodes.
func measureForwardedBatchGet(b *testing.B) {
	url := nodetest.StartOrigin(b, &settings{count: benchKeys})
	const config = "origin: {max_lag: 0s}\nlimits: {hot_bytes: 0B}"
	nodes := nodetest.Rig{Origin: url, Config: config}.StartCluster(b, 3)
	tenant := place(b, nodes, "acme")
	req := &tenantryv1.BatchGetRequest{Tenant: tenant.name}
	for i := range benchKeys {
		req.Items = append(req.Items, &tenantryv1.BatchGetItem{Kind: "config", Key: benchKey(i)})
	}
	through := func(n *nodetest.Process) side {
		c := plainClient(b, n.URL)
		return side{cpu: nodes.CPU, call: func(int) error {
			res, err := c.BatchGet(b.Context(), req)
			if err == nil && len(res.GetResults()) != benchKeys {
				return fmt.Errorf("%d results", len(res.GetResults()))
			}
			for i, r := range res.GetResults() {
				if string(r.GetValue()) != benchValue(i) {
					return fmt.Errorf("item %d is %v", i, r)
				}
			}
			return err
		}}
	}
	(&duel{callers: 2, calls: fewer(100)}).compare(b, []entrant{
		{"owner", through(tenant.owner), 1}, {"other", through(tenant.other), 1},
	})
}

// measureBusyCaller compares how long a current decision and a current read wait. The read
// needs one proof. The caller makes no pause, so the node paces its proofs.
func measureBusyCaller(b *testing.B, c *currentRig) {
	decider := nodetest.NewDecider(b, c.nodes[0])
	tenant, user := c.names(1)
	d := duel{callers: 1, calls: fewer(100), keys: 1}
	d.ours.call = func(int) error {
		res, err := decider.Authorize(b.Context(), &tenantryv1.AuthorizeRequest{
			Tenant: tenant, UserId: user, Operation: "crm.leads.create", Current: true,
		})
		if err == nil && (!res.GetAllowed() || !res.GetFreshness().GetCurrent()) {
			return fmt.Errorf("got %v", res)
		}
		return err
	}
	d.yardstick.call = func(int) error {
		_, err := decider.GetUserStatus(b.Context(),
			&tenantryv1.GetUserStatusRequest{Tenant: tenant, UserId: user, Current: true})
		return err
	}
	d.run(b)
	d.report(b, "ms", func(r round) float64 { return 1e3 / keysPerSecond(r) })
}
