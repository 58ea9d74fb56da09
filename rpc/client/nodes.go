package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/rpc/client/internal/session"
)

// avoidTime is the time for which calls prefer other nodes to one that had no answer.
const avoidTime = 5 * time.Second

// nodes sends each call to one of several nodes. It implements [connect.HTTPClient]. Unlike
// [http.Client], it follows no redirects, so that a token reaches only the nodes.
type nodes struct {
	all       []*node
	token     tokenFunc // may be nil
	transport http.RoundTripper
	members   http.RoundTripper // for addresses from the ring; nil: transport
	repeater  repeater
	overloads overloads
	started   time.Time

	hasStaticToken bool
	hasSessions    bool
}

func newNodes(config *Config) (*nodes, error) {
	all, err := parseNodes(config.Nodes)
	if err != nil {
		return nil, err
	}
	n := &nodes{all: all, transport: config.Transport, started: time.Now()}
	if config.Token != nil {
		n.token = withoutLineEnd(config.Token)
		n.hasStaticToken = isStatic(config.Token)
	}
	n.repeater.places = make(chan struct{}, maxRepeats)
	n.repeater.overloads = &n.overloads
	if n.transport == nil {
		n.transport = newTransport(config.TLS)
	}
	if t, ok := n.transport.(*http.Transport); ok && config.Route {
		members := t.Clone()
		acceptHosts(members, n.secureHosts())
		n.members = members
	}
	return n, nil
}

// tokenFunc is the type of [Config.Token].
type tokenFunc func(context.Context) (string, error)

// withoutLineEnd removes what editors and shells add to a token.
func withoutLineEnd(get tokenFunc) tokenFunc {
	return func(ctx context.Context) (string, error) {
		token, err := get(ctx)
		return usertext.Line(token), err
	}
}

// secureHosts returns the host names of the nodes with https.
func (n *nodes) secureHosts() (hosts []string) {
	for _, to := range n.all {
		if to.url.Scheme == "https" {
			hosts = append(hosts, to.url.Hostname())
		}
	}
	return hosts
}

func (n *nodes) closeIdle() {
	for _, transport := range []http.RoundTripper{n.transport, n.members} {
		if t, ok := transport.(interface{ CloseIdleConnections() }); ok {
			t.CloseIdleConnections()
		}
	}
}

type node struct {
	url    *url.URL
	member *session.Session // nil unless its address comes from the ring
	// avoidUntil is a [time.Duration] since nodes.started. It is 0 after an answer.
	avoidUntil atomic.Int64
	reconnect  reconnect
}

// parseNodes checks the URLs of the nodes.
func parseNodes(texts []string) ([]*node, error) {
	if len(texts) == 0 {
		return nil, errors.New("no nodes; set Nodes to the URL of at least one node")
	}
	all := make([]*node, len(texts))
	for i, text := range texts {
		u, err := url.Parse(strings.TrimRight(text, "/"))
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil ||
			u.RawQuery != "" || u.Fragment != "" {
			return nil, fmt.Errorf("invalid URL in Nodes[%d]; write one such as http://10.0.0.1:7070%s",
				i, mention(text))
		}
		all[i] = &node{url: u}
	}
	return all, nil
}

// mention repeats a wrong address, unless it may contain a secret.
func mention(address string) string {
	harmless := regexp.MustCompile(`^\s*(\w+://[\w.-]+|(\w+://)?[\w.:[\]-]*:\d{1,5})/?\s*$`)
	if !harmless.MatchString(address) {
		return ""
	}
	return fmt.Sprintf(", not %q", address)
}

// Do sends a call to the node of its [trip], or to a random one. If it cannot connect to a random
// one, it tries the next. A call that may have reached a node goes to no other.
func (n *nodes) Do(req *http.Request) (res *http.Response, err error) {
	t := tripOf(req.Context())
	if !t.planned && n.token != nil {
		apart := new(trip).in(req.Context()) // the function may call another client
		t.token, err = n.token(apart)
		if err != nil {
			return nil, fmt.Errorf("get the token: %w", err)
		}
	}
	header := req.Header.Clone()
	setToken(header, t.token)
	if t.to != nil {
		return n.send(req, header, t)
	}
	for _, t.to = range n.order() {
		if res, err = n.send(req, header, t); !isDialError(err) {
			break
		}
	}
	return res, err
}

// order returns the nodes in random rotation, with the avoided ones last.
func (n *nodes) order() []*node {
	first := rand.IntN(len(n.all))
	order, avoided := make([]*node, 0, len(n.all)), []*node(nil)
	for i := range n.all {
		if to := n.all[(first+i)%len(n.all)]; n.isAvoided(to) {
			avoided = append(avoided, to)
		} else {
			order = append(order, to)
		}
	}
	return append(order, avoided...)
}

func (n *nodes) avoid(to *node) { to.avoidUntil.Store(int64(time.Since(n.started) + avoidTime)) }

func (n *nodes) isAvoided(to *node) bool {
	until := to.avoidUntil.Load()
	return until != 0 && until > int64(time.Since(n.started))
}

// send sends a call to one node, and notes whether it answers.
func (n *nodes) send(req *http.Request, header http.Header, t *trip) (*http.Response, error) {
	ctx, to, transport := req.Context(), t.to, n.transport
	if to.member != nil && n.members != nil {
		transport = n.members
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if to.avoidUntil.Load() != 0 {
		n.avoid(to) // until this call shows whether the node is back
	}
	out, u := req.WithContext(ctx), *req.URL
	u.Scheme, u.Host, u.Path = to.url.Scheme, to.url.Host, to.url.Path+u.Path
	out.URL, out.Host, out.Header = &u, u.Host, header
	out.Close = to.reconnect.take()
	var err error
	if out.Body, err = req.GetBody(); err != nil { // Connect sets GetBody, except for client streams
		return nil, err
	}
	var res *http.Response
	at, began := n.overloads.of(to.url), time.Now()
	switch pool, isPool := transport.(*http.Transport); {
	case !isPool:
		res, err = transport.RoundTrip(out)
		if err == nil && t.onlyReads && time.Since(began) > repeatAfter {
			n.repeater.slow.note() // as the repeater does, so that hedges wait longer
		}
	case t.onlyReads && !t.once:
		res, err = n.repeater.roundTrip(pool, at, out)
	default:
		res, err = at.pacer.roundTrip(pool, out)
	}
	if err != nil {
		waited := time.Since(began)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) && waited >= minSilence {
			at.overloaded.note()
		}
		// To avoid a node that is only slow would overload the others.
		if !errors.Is(ctx.Err(), context.Canceled) && !at.answered.isWithin(waited) {
			n.avoid(to)
		}
		return nil, fmt.Errorf("%s: %w", to.url, err)
	}
	at.noteAnswer(time.Since(began))
	if err := refusalOf(res); err != nil {
		return nil, err
	}
	if to.member != nil {
		if err := to.member.CheckHeader(res.Header); err != nil {
			_ = res.Body.Close()
			return nil, err
		}
	}
	to.avoidUntil.Store(0)
	to.reconnect.note(res.Header, time.Since(n.started))
	// Go's TLS servers refuse plain HTTP with a response of HTTP/1.0.
	if res.StatusCode == http.StatusBadRequest && !res.ProtoAtLeast(1, 1) {
		_ = res.Body.Close()
		return nil, connect.NewError(connect.CodeInvalidArgument,
			fmt.Errorf("%s needs TLS; use an https URL", to.url))
	}
	// The admin port answers the console's calls. Programs without sessions may rely on that.
	t.response = res
	if t.planned && n.hasSessions && res.Header.Get(adminHeader) != "" {
		_ = res.Body.Close()
		n.avoid(to)
		return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("wrong port"))
	}
	return res, nil
}

func setToken(h http.Header, token string) {
	if token != "" {
		h.Set("Authorization", "Bearer "+token)
	}
}

// isDialError reports whether a call failed before anything was sent.
func isDialError(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "dial"
}
