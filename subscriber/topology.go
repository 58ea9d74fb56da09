package subscriber

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cache/realtime"
)

// This file finds out which servers a Redis Cluster has. No single server knows that for certain:
// one that is cut off keeps its old view, and still acknowledges events. So all are asked.

// maxServers limits the servers of a bus. Redis Cluster is designed for no more.
const maxServers = 1000

// clusterNode is a line of CLUSTER NODES.
type clusterNode struct {
	id, addr string
	// ipAddr is the [namedAddress] with the IP address of a server that announces a name.
	ipAddr   string
	masterID string // of a replica
	epoch    uint64
	slots    []slotRange
	// failed is the flag fail, on which a majority of the masters has agreed.
	failed bool
}

// clusterView is one server's reply to CLUSTER NODES.
type clusterView struct {
	addr  string // at which it was asked
	self  string
	nodes map[string]clusterNode // by ID
}

var errClusterNodes = errors.New("invalid reply to CLUSTER NODES")

// parseClusterNodes leaves out the servers that have no ID or no address yet.
func parseClusterNodes(addr, text string) (*clusterView, error) {
	v := &clusterView{addr: addr, nodes: make(map[string]clusterNode)}
	for line := range strings.Lines(strings.TrimSpace(text)) {
		words := strings.Fields(line)
		if len(words) < 8 || len(v.nodes) == maxServers {
			return nil, errClusterNodes
		}
		flags := strings.Split(words[2], ",")
		n := clusterNode{
			id: words[0], masterID: strings.TrimPrefix(words[3], "-"),
			failed: slices.Contains(flags, "fail"),
		}
		n.addr, n.ipAddr = announcedAddresses(words[1])
		n.epoch, _ = strconv.ParseUint(words[6], 10, 64)
		var ok bool
		if n.slots, ok = parseSlots(words[8:]); !ok {
			return nil, errClusterNodes
		}
		if slices.Contains(flags, "myself") {
			v.self, n.addr = n.id, cmp.Or(n.addr, addr)
		}
		if n.addr != "" && !slices.Contains(flags, "handshake") {
			v.nodes[n.id] = n
		}
	}
	if !v.knows(v.self) {
		return nil, errClusterNodes
	}
	return v, nil
}

// announcedAddresses returns host:port for ip:port@busport,hostname, or "" if there is no host.
// With a host name, it also returns the [namedAddress].
func announcedAddresses(text string) (addr, ipAddr string) {
	parts := strings.Split(text, ",")
	ipPort, _, _ := strings.Cut(parts[0], "@")
	colon := strings.LastIndexByte(ipPort, ':')
	if colon <= 0 {
		return "", ""
	}
	port := ipPort[colon+1:]
	ipPort = net.JoinHostPort(strings.Trim(ipPort[:colon], "[]"), port)
	if len(parts) == 1 || parts[1] == "" || strings.Contains(parts[1], "=") {
		return ipPort, ""
	}
	return net.JoinHostPort(parts[1], port), namedAddress(ipPort, parts[1])
}

func (v *clusterView) knows(id string) bool {
	_, ok := v.nodes[id]
	return ok
}

// isEmpty reports whether the server is alone and has no slots, as after its removal.
func (v *clusterView) isEmpty() bool { return len(v.nodes) == 1 && len(v.nodes[v.self].slots) == 0 }

// viewRefusedError means that a server of a cluster does not permit CLUSTER NODES.
type viewRefusedError struct {
	addr string
	err  error
}

func (e *viewRefusedError) Error() string {
	return fmt.Sprintf("%s refuses CLUSTER NODES; grant +cluster|nodes +cluster|links: %v", e.addr,
		e.err)
}

// readClusterView reads the replies to HELLO and CLUSTER NODES.
func readClusterView(a answer) (*clusterView, error) {
	if a.err != nil {
		return nil, fmt.Errorf("%s does not answer: %w", a.addr, a.err)
	}
	mode, _, _ := readHello(a.replies[0])
	text, err := a.replies[1].Text()
	switch {
	case mode != "" && mode != string(ModeCluster):
		return nil, fmt.Errorf("%w: %s is not in a cluster; set redis.mode to %s", ErrWrongServer, a.addr,
			mode)
	case isForbidden(err):
		return nil, &viewRefusedError{a.addr, err}
	case err != nil:
		return nil, fmt.Errorf("%s: %w", a.addr, err)
	}
	return parseClusterNodes(a.addr, text)
}

// isForbidden reports whether a server does not permit a command, or does not have it.
func isForbidden(err error) bool {
	return redis.IsPermissionError(err) || isRefusal(err) && !redis.IsMaxClientsError(err) &&
		strings.HasPrefix(err.Error(), "ERR ")
}

// member is a server of a cluster. Its clusterNode is its own line if it has answered, except that
// it has failed if any server says so.
type member struct {
	clusterNode

	view *clusterView // nil if it has not answered
	err  error        // the reason for that
	// reached is true if it has ever answered this process.
	reached bool
}

// isGone reports whether the server is no part of the bus: the cluster has given it up, and it does
// not even answer with an error.
func (m *member) isGone() bool {
	return m.failed && m.view == nil && !refuses(m.err)
}

// refuses reports whether the error of a survey is the answer of a server.
func refuses(err error) bool {
	_, refusesView := errors.AsType[*viewRefusedError](err)
	return refusesView || isRefusal(err)
}

// topology is the result of a survey. It does not change.
type topology struct {
	began   time.Time
	members []*member // sorted by ID
	// entry is the first server that answered, in the order of the configured addresses.
	entry *member
	// returned is the last time when a server was back that had been gone and silent.
	returned time.Time
}

// surveyor asks the servers of a cluster for their views. The attachments of a subscriber share it.
type surveyor struct {
	cfg  Config
	pool *pool

	turn chan struct{} // has an element during a survey, and guards the fields below
	last *topology
	// prefersIP is true if the cluster tells its clients to dial IP addresses.
	prefersIP, knowsPreference bool
}

// survey returns a topology whose survey began after the given time.
func (s *surveyor) survey(ctx context.Context, after time.Time) (*topology, error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, topologyError("the servers of the cluster do not answer: %w", ctx.Err())
	}
	if s.last.began.After(after) && realtime.Slept(s.last.began, time.Now()) == 0 {
		return s.last, nil
	}
	t, err := s.askAll(ctx, s.pool.poll)
	if err != nil && isTimeout(err) { // they may just be slow
		t, err = s.askAll(ctx, s.pool.insist)
	}
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, topologyError("%w", err)
	}
	s.remember(t)
	return t, nil
}

// remember keeps a topology for the next survey.
func (s *surveyor) remember(t *topology) {
	// An address that is the only way into a cluster may lead to another server each time.
	several := slices.ContainsFunc(t.members,
		func(m *member) bool { return m != t.entry && m.view != nil })
	t.returned = s.last.returned
	for _, m := range t.members {
		before := cmp.Or(s.last.member(m.id), new(member))
		if before.isGone() && isTimeout(before.err) && !m.isGone() {
			t.returned = time.Now()
		}
		m.reached = m.view != nil && (several || len(t.members) == 1) || before.reached
	}
	s.last = t
}

func (t *topology) member(id string) *member {
	i, ok := slices.BinarySearchFunc(t.members, id,
		func(m *member, id string) int { return cmp.Compare(m.id, id) })
	if !ok {
		return nil
	}
	return t.members[i]
}

// askAll asks the configured and the known servers, and then all others that they list.
func (s *surveyor) askAll(ctx context.Context, poll pollFunc) (*topology, error) {
	began, next := time.Now(), slices.Clone(s.cfg.Addresses)
	for _, m := range s.last.members {
		if !slices.Contains(next, m.addr) {
			next = append(next, m.addr)
		}
	}
	var views []*clusterView
	var failures []error
	for asked := make(map[string]error); len(asked)+len(next) <= 2*maxServers; {
		for _, a := range poll(ctx, next, hello(), args{"CLUSTER", "NODES"}) {
			v, err := readClusterView(a)
			if asked[a.addr] = err; err == nil {
				views = append(views, v)
			} else {
				failures = append(failures, err)
			}
		}
		if len(views) == 0 {
			return nil, summarize(failures)
		}
		t := merge(views)
		s.chooseAddresses(ctx, t, asked)
		if t.began, next = began, t.explain(asked); len(next) > 0 {
			continue
		}
		if s.cfg.Sharded {
			return t, t.checkMajority()
		}
		return t, nil
	}
	return nil, fmt.Errorf("the cluster lists more than %d servers", maxServers)
}

// chooseAddresses sets the address of each server that announces a name: the one that the cluster
// prefers, or the other if only that leads to the server. A choice lasts until it fails.
func (s *surveyor) chooseAddresses(ctx context.Context, t *topology, asked map[string]error) {
	for _, m := range t.members {
		if m.ipAddr == "" {
			continue
		}
		if !s.knowsPreference {
			s.askPreference(ctx, t.entry.view.addr)
		}
		first, second := m.addr, m.ipAddr
		if s.prefersIP {
			first, second = second, first
		}
		if before := s.last.member(m.id); before != nil && before.addr == second {
			first, second = second, first
		}
		m.addr = first
		if m.isMissingAt(first, asked) && !m.isMissingAt(second, asked) {
			m.addr = second
		}
	}
}

// isMissingAt reports whether addr was asked, and gave neither the server's view nor a refusal.
func (m *member) isMissingAt(addr string, asked map[string]error) bool {
	err, wasAsked := asked[addr]
	return wasAsked && !refuses(err) && (m.view == nil || m.view.addr != addr)
}

// askPreference finds cluster-preferred-endpoint-type in the reply to CLUSTER SLOTS. Without a
// reply, names come first.
func (s *surveyor) askPreference(ctx context.Context, addr string) {
	s.knowsPreference = true
	brief, cancel := context.WithTimeout(ctx, s.cfg.patience())
	defer cancel()
	replies, err := s.pool.ask(brief, addr, args{"CLUSTER", "SLOTS"})
	if err != nil {
		return
	}
	const firstRange, master, endpoint = 0, 2, 0
	host, _ := element(element(element(replies[0].Val(), firstRange), master), endpoint).(string)
	s.prefersIP = net.ParseIP(host) != nil
}

// element returns an element of an array in a reply, or nil.
func element(reply any, i int) any {
	if array, _ := reply.([]any); i < len(array) {
		return array[i]
	}
	return nil
}

// explain gives each member without a view its error. It returns the addresses that were not asked.
func (t *topology) explain(asked map[string]error) (missing []string) {
	for _, m := range t.members {
		if err, ok := asked[m.addr]; !ok {
			missing = append(missing, m.addr)
		} else if m.view == nil {
			m.err = cmp.Or(err, fmt.Errorf("another server answers at %s", m.addr))
		}
	}
	return distinct(missing)
}

// merge joins the views of one cluster: the first that is not empty, and those of the servers that
// it knows and that know it.
func merge(views []*clusterView) *topology {
	entry := views[max(0, slices.IndexFunc(views, func(v *clusterView) bool { return !v.isEmpty() }))]
	members := make(map[string]*member)
	for _, v := range views {
		if !entry.knows(v.self) || !v.knows(entry.self) {
			continue
		}
		for id, n := range v.nodes {
			if members[id] == nil {
				members[id] = &member{clusterNode: n}
			}
			members[id].failed = members[id].failed || n.failed
		}
	}
	for _, v := range views {
		// A configured address may stand for several servers, so the announced one is better.
		if m := members[v.self]; m != nil && (m.view == nil || v.addr == m.addr || v.addr == m.ipAddr) {
			own := v.nodes[v.self]
			m.view, m.masterID, m.epoch, m.slots = v, own.masterID, own.epoch, own.slots
		}
	}
	return &topology{
		entry: members[entry.self],
		members: slices.SortedFunc(maps.Values(members),
			func(a, b *member) int { return cmp.Compare(a.id, b.id) }),
	}
}
