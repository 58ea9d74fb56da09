package engine

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// Strangers is the name of the step in which only strangers send something new.
const Strangers = "strangers"

// Secure returns steps that encrypt the calls between nodes, and then replace all certificates,
// keys, and tokens. Clients use a new one as soon as all nodes accept it. The rows get these
// values:
//
//	in force s    time until all nodes used the change; -1 if it took too long
//	suspects      members that others suspected at a time since then
//	let in        strangers that a node answered
func Secure() []Step {
	return []Step{
		{Name: "encrypt calls", Moves: true, Do: encryptCalls},
		{Name: "new certificates", Do: renewCertificates},
		{Name: "add authority", Do: addAuthority},
		{Name: "use authority", Do: renewCertificates},
		{Name: "remove authority", Do: removeAuthority},
		{Name: "add gossip key", Do: changeKeys(func(old []string) []string {
			return []string{old[0], nodetest.NewSecret()}
		})},
		{Name: "use gossip key", Do: changeKeys(func(old []string) []string {
			return []string{old[1], old[0]}
		})},
		{Name: "remove gossip key", Do: changeKeys(func(old []string) []string { return old[:1] })},
		{Name: "add token", Do: addToken},
		{Name: "remove token", Do: removeToken},
		{Name: Strangers, Do: sendStrangers},
	}
}

// changeSecrets changes the secrets of all nodes, and waits until they notice it.
func (r *Run) changeSecrets(ctx context.Context, row *Row, change func(*testbed.Secrets),
	inForce func(*testbed.Node) bool) error {
	if err := r.Cluster.ChangeSecrets(change); err != nil {
		return err
	}
	return r.takeUp(ctx, row, inForce)
}

// takeUp waits until a change is in force, and then for the time Settings.Quiet.
func (r *Run) takeUp(ctx context.Context, row *Row, inForce func(*testbed.Node) bool) error {
	row.Set("in force s", r.awaitNodes(ctx, inForce))
	for end := r.Log.Now() + r.Quiet; r.Log.Now() < end && testbed.Sleep(ctx, settleInterval); {
		suspects := 0.0
		for _, n := range r.Cluster.Nodes() {
			m, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			suspects += m[`tenantry_members{state="suspect"}`]
		}
		row.Set("suspects", max(row.Values["suspects"], suspects))
	}
	return nil
}

// NoSuspects checks that no node suspected another one, unless the machine stalled.
func NoSuspects(r *Run, row *Row) string {
	if r.stalls.longest(row.Begin, row.End) >= maxStall {
		return ""
	}
	return AtMost("suspects", 0)(r, row)
}

// refusedGossip counts what a node cannot decrypt.
const refusedGossip = `tenantry_cluster_refused_total{reason="key"}`

// awaitNodes is like await for a condition of each node.
func (r *Run) awaitNodes(ctx context.Context, holds func(*testbed.Node) bool) float64 {
	return r.await(ctx, func() bool {
		return !slices.ContainsFunc(r.Cluster.Nodes(), func(n *testbed.Node) bool { return !holds(n) })
	})
}

// answer is the response of a node to an empty message.
type answer struct {
	status     int
	connection *tls.ConnectionState // nil in plaintext
}

// post sends an empty message to a node.
func post(ctx context.Context, client *http.Client, url string, header http.Header) (a answer,
	err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("{}"))
	if err != nil {
		return a, err
	}
	req.Header = header
	header.Set("Content-Type", "application/json")
	res, err := client.Do(req)
	if err != nil {
		return a, err
	}
	_, _ = io.Copy(io.Discard, res.Body) // so that the connection can be reused
	return answer{res.StatusCode, res.TLS}, res.Body.Close()
}

// The results of tryRead.
const (
	disconnected = 0
	authorized   = http.StatusBadRequest // the message lacks the tenant
	unauthorized = http.StatusUnauthorized
)

// tryRead reads from a node.
func tryRead(ctx context.Context, client *http.Client, n *testbed.Node) (result int) {
	a, err := post(ctx, client, n.URL+tenantryv1connect.CacheServiceGetProcedure, http.Header{})
	if err != nil {
		return disconnected
	}
	return a.status
}

// tryReadAs is like tryRead for a new connection of a client with this identity.
func (r *Run) tryReadAs(ctx context.Context, i testbed.Identity, n *testbed.Node) (result int) {
	client := r.Cluster.Secrets.NewClientAs(i, "")
	defer client.CloseIdleConnections()
	return tryRead(ctx, client, n)
}

// encryptCalls restarts all nodes with cluster.tls. Then they refuse plaintext from each other.
func encryptCalls(ctx context.Context, r *Run, row *Row) error {
	client := &http.Client{Transport: new(http.Transport)}
	defer client.CloseIdleConnections()
	// plaintextGets returns a condition for the answer to a forged call.
	plaintextGets := func(status int) func(*testbed.Node) bool {
		return func(n *testbed.Node) bool {
			url := strings.Replace(n.URL, "https:", "http:", 1)
			a, err := post(ctx, client, url+tenantryv1connect.PeerServiceActivityProcedure,
				http.Header{peers.SecretHeader: {testbed.PeerSecret}})
			return err == nil && a.status == status
		}
	}
	if r.awaitNodes(ctx, plaintextGets(http.StatusOK)) < 0 {
		return errors.New("nodes without cluster.tls refuse each other")
	}
	err := r.Cluster.ChangeSecrets(func(s *testbed.Secrets) { s.EncryptCalls = true })
	if err == nil {
		err = Restart("", r.Binary).Do(ctx, r, row)
	}
	if err == nil {
		row.Set("in force s", r.awaitNodes(ctx, plaintextGets(http.StatusUnauthorized)))
	}
	return err
}

// renewCertificates issues new certificates for nodes and clients, by the newest authority.
func renewCertificates(ctx context.Context, r *Run, row *Row) error {
	s := &r.Cluster.Secrets
	authority := s.Authorities[len(s.Authorities)-1]
	client := s.Identity()
	client.Certificate = authority.Issue("client").Load()
	s.SetIdentity(client)
	files := nodetest.IssueCertificate(authority, time.Now().Add(nodetest.CertificateTTL))
	node := testbed.Identity{Certificate: files.Load()}
	return r.changeSecrets(ctx, row, func(s *testbed.Secrets) { s.Node = files },
		func(n *testbed.Node) bool {
			return shows(ctx, s.NewClientAs(node, ""), n, &node) && // to clients
				shows(ctx, s.NewClientAs(node, "tenantry-node"), n, &node) // to other nodes
		})
}

// shows reports whether a node identifies itself with a certificate to a new client.
func shows(ctx context.Context, client *http.Client, n *testbed.Node, want *testbed.Identity) bool {
	defer client.CloseIdleConnections()
	a, err := post(ctx, client, n.URL, http.Header{})
	return err == nil && a.connection.PeerCertificates[0].Equal(want.Certificate.Leaf)
}

// addAuthority makes the nodes trust another authority.
func addAuthority(ctx context.Context, r *Run, row *Row) error {
	client := r.Cluster.Secrets.Identity()
	client.Certificate = r.Cluster.Secrets.Next.Issue("client").Load()
	return r.changeSecrets(ctx, row,
		func(s *testbed.Secrets) { s.Authorities = append(s.Authorities, s.Next) },
		func(n *testbed.Node) bool { return r.tryReadAs(ctx, client, n) == authorized })
}

// removeAuthority ends the trust in the first authority. Then all nodes connect to each other
// again, because open connections do not show whether new ones work.
func removeAuthority(ctx context.Context, r *Run, row *Row) error {
	client := r.Cluster.Secrets.Identity()
	client.Certificate = r.Cluster.Secrets.Authorities[0].Issue("client").Load()
	err := r.changeSecrets(ctx, row,
		func(s *testbed.Secrets) { s.Authorities = s.Authorities[1:] },
		func(n *testbed.Node) bool { return r.tryReadAs(ctx, client, n) == disconnected })
	if err != nil {
		return err
	}
	r.Cluster.Reconnect()
	for _, n := range r.Cluster.Nodes() {
		const answered = `tenantry_forwards_total{outcome="answered"}`
		before, err := n.Metrics(ctx)
		if err != nil {
			return err
		}
		if r.await(ctx, func() bool {
			now, err := n.Metrics(ctx)
			return err == nil && now[answered] > before[answered]
		}) < 0 {
			return fmt.Errorf("%s cannot call other nodes", n.Name)
		}
	}
	return nil
}

// changeKeys changes the keys of the gossip. All nodes reload at once.
func changeKeys(change func(old []string) []string) func(context.Context, *Run, *Row) error {
	return func(ctx context.Context, r *Run, row *Row) error {
		began := float64(time.Now().UnixNano()) / 1e9
		err := r.Cluster.ChangeSecrets(func(s *testbed.Secrets) { s.GossipKeys = change(s.GossipKeys) })
		if err != nil {
			return err
		}
		for _, n := range r.Cluster.Nodes() {
			n.Reload()
		}
		return r.takeUp(ctx, row, func(n *testbed.Node) bool {
			m, err := n.Metrics(ctx)
			return err == nil && m["tenantry_config_last_reload_success_timestamp_seconds"] >= began
		})
	}
}

// addToken adds a token, which the clients use from then on.
func addToken(ctx context.Context, r *Run, row *Row) error {
	client := r.Cluster.Secrets.Identity()
	client.Token = nodetest.NewSecret()
	err := r.changeSecrets(ctx, row,
		func(s *testbed.Secrets) { s.Tokens = append(s.Tokens, client.Token) },
		func(n *testbed.Node) bool { return r.tryReadAs(ctx, client, n) == authorized })
	r.Cluster.Secrets.SetIdentity(client)
	return err
}

// removeToken removes the first token. Nodes refuse it also on connections that are open.
func removeToken(ctx context.Context, r *Run, row *Row) error {
	client := r.Cluster.Secrets.Identity()
	client.Token = r.Cluster.Secrets.Tokens[0]
	old, reused := r.Cluster.Secrets.NewClientAs(client, ""), false
	defer old.CloseIdleConnections()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) { reused = c.Reused },
	})
	if r.awaitNodes(ctx, func(n *testbed.Node) bool {
		return tryRead(ctx, old, n) == authorized
	}) < 0 {
		return errors.New("a token is refused too early")
	}
	return r.changeSecrets(ctx, row, func(s *testbed.Secrets) { s.Tokens = s.Tokens[1:] },
		func(n *testbed.Node) bool { return tryRead(ctx, old, n) == unauthorized && reused })
}

// sendStrangers sends callers without a valid certificate, and gossip with an unknown key. It waits
// until all nodes have counted both.
func sendStrangers(ctx context.Context, r *Run, row *Row) error {
	s := &r.Cluster.Secrets
	member := s.Identity()
	without, foreign := member, member
	without.Certificate = tls.Certificate{}
	foreign.Certificate = tlstest.NewAuthority(r.Dir).Issue("client", "tenantry-node").Load()
	strangers := []*http.Client{
		s.NewClientAs(without, ""), s.NewClientAs(without, "tenantry-node"),
		s.NewClientAs(foreign, ""), s.NewClientAs(foreign, "tenantry-node"),
		s.NewClientAs(member, "tenantry-node"), // it has the certificate of a client
	}
	for _, client := range strangers {
		for _, n := range r.Cluster.Nodes() {
			if _, err := post(ctx, client, n.URL, http.Header{}); err == nil {
				row.Values["let in"]++
			}
		}
		client.CloseIdleConnections()
	}
	row.Set("in force s", r.awaitNodes(ctx, func(n *testbed.Node) bool {
		const refused = "tenantry_tls_handshakes_failed_total"
		sent := n.SendForeignGossip(ctx)
		m, err := n.Metrics(ctx)
		return sent == nil && err == nil && m[refusedGossip] > 0 &&
			m[refused] >= r.metrics.last[n.Name][refused]+float64(len(strangers))
	}))
	return nil
}
