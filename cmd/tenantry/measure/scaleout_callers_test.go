package measure

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// This file has the clients of BenchmarkScaleOut. They are bare, because they share the cores with
// up to 16 nodes.

// protocol is a way to ask for decisions or profiles.
type protocol struct {
	name string
	// A connection sends depth questions at once. One node alone gets callers connections.
	depth, callers int
	address        func(*nodetest.Process) string
	appendQuestion func(b []byte, q scaleQuestion) []byte
	readAnswer     func(*bufio.Reader) (scaleAnswer, error)
	logIn          func(c *connection, token string) error
}

// scaleAnswer is a decision or a profile. A number is -1 if the answer lacks it.
type scaleAnswer struct {
	isAllowed, isFresh bool
	cost, balance      int
	profile            []byte // nil: the user does not exist
	failure            string // of the node
}

func overREST() protocol {
	return protocol{
		name: "rest", depth: 1, callers: 256, readAnswer: readREST, logIn: logInREST,
		address: func(n *nodetest.Process) string {
			_, address, _ := strings.Cut(n.URL, "://")
			return address
		},
		appendQuestion: func(b []byte, q scaleQuestion) []byte {
			const request = "GET /api/authorize/op.%d?userId=%d HTTP/1.1\r\nHost: localhost\r\n" +
				"X-Tenant-Id: %d\r\n\r\n"
			return fmt.Appendf(b, request, q.operation, q.userID(), q.tenant)
		},
	}
}

// logInREST adds the token to each later request.
func logInREST(c *connection, token string) error {
	appendRequest := c.appendQuestion
	lastHeader := "Authorization: Bearer " + token + "\r\n\r\n"
	c.appendQuestion = func(b []byte, q scaleQuestion) []byte {
		b = bytes.TrimSuffix(appendRequest(b, q), []byte("\r\n"))
		return append(b, lastHeader...)
	}
	return nil
}

// overGateway asks as nginx does.
func overGateway() protocol {
	p := overREST()
	p.name = "gateway"
	p.readAnswer = readGateway
	p.appendQuestion = func(b []byte, q scaleQuestion) []byte {
		const request = "GET /v1/gateway HTTP/1.1\r\nHost: localhost\r\nX-Original-Method: POST\r\n" +
			"X-Original-URI: /orgs/%[1]d/op%[2]d\r\nX-Org: %[1]d\r\nX-User: %[3]d\r\n\r\n"
		return fmt.Appendf(b, request, q.tenant, q.operation, q.userID())
	}
	return p
}

func gatewayConfig() string {
	var routes []string
	for n := range scaleOperations {
		routes = append(routes,
			fmt.Sprintf(`{route: "POST /orgs/{tenant}/op%[1]d", operation: op.%[1]d}`, n))
	}
	return "gateway: {proxy: nginx, tenant_from: {wildcard: tenant}, tenant_header: X-Org, " +
		"user_header: X-User, routes: [" + strings.Join(routes, ", ") + "]}\n"
}

func overRedis() protocol {
	return protocol{
		name: "redis", depth: 1, callers: 256, readAnswer: readRedis, logIn: logInRedis,
		address: func(n *nodetest.Process) string { return n.RESP },
		appendQuestion: func(b []byte, q scaleQuestion) []byte {
			return appendCommand(b, "TENANTRY.AUTHORIZE", strconv.Itoa(q.tenant),
				"op."+strconv.Itoa(q.operation), strconv.Itoa(q.userID()))
		},
	}
}

func appendCommand(b []byte, words ...string) []byte {
	b = strconv.AppendInt(append(b, '*'), int64(len(words)), 10)
	b = append(b, "\r\n"...)
	for _, word := range words {
		b = strconv.AppendInt(append(b, '$'), int64(len(word)), 10)
		b = append(b, "\r\n"+word+"\r\n"...)
	}
	return b
}

func logInRedis(c *connection, token string) error {
	if _, err := fmt.Fprintf(c, "*2\r\n$4\r\nAUTH\r\n$%d\r\n%s\r\n", len(token), token); err != nil {
		return err
	}
	reply, err := c.in.ReadString('\n')
	if err == nil && reply != "+OK\r\n" {
		err = fmt.Errorf("the reply to AUTH is %q", reply)
	}
	return err
}

func overPipelines() protocol {
	p := overRedis()
	p.name = "pipelines"
	p.depth = 16
	p.callers = 8
	return p
}

// overProfileRoute reads profiles over REST.
func overProfileRoute() protocol {
	p := overREST()
	p.name = "profiles"
	p.readAnswer = readProfileRoute
	p.appendQuestion = func(b []byte, q scaleQuestion) []byte {
		const request = "GET /api/users/%d HTTP/1.1\r\nHost: localhost\r\nX-Tenant-Id: %d\r\n\r\n"
		return fmt.Appendf(b, request, q.user, q.tenant)
	}
	return p
}

// overGet reads profiles as a Redis client does.
func overGet() protocol {
	p := overRedis()
	p.name = "get"
	p.readAnswer = readGet
	p.appendQuestion = func(b []byte, q scaleQuestion) []byte {
		return appendCommand(b, "GET", strconv.Itoa(q.tenant)+":user:"+strconv.Itoa(q.user))
	}
	return p
}

func overGetPipelines() protocol {
	get := overGet()
	p := overPipelines()
	p.readAnswer = get.readAnswer
	p.appendQuestion = get.appendQuestion
	return p
}

// readHTTP returns a whole response.
func readHTTP(r *bufio.Reader) ([]byte, error) {
	response := make([]byte, 0, 512)
	for !bytes.HasSuffix(response, []byte("\r\n\r\n")) {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return nil, err
		}
		response = append(response, line...)
	}
	head := len(response)
	response = append(response, make([]byte, max(0, numberAfter(response, "Content-Length: ")))...)
	_, err := io.ReadFull(r, response[head:])
	return response, err
}

func readREST(r *bufio.Reader) (a scaleAnswer, _ error) {
	response, err := readHTTP(r)
	if err != nil {
		return a, err
	}
	if numberAfter(response, "HTTP/1.1 ") != 200 {
		a.failure = string(response)
	}
	a.isAllowed = bytes.Contains(response, []byte(`"allowed":true`))
	a.isFresh = bytes.Contains(response, []byte("Tenantry-Freshness: fresh"))
	a.cost = numberAfter(response, `"creditCost":`)
	a.balance = numberAfter(response, `"availableCredits":`)
	return a, nil
}

func readGateway(r *bufio.Reader) (a scaleAnswer, _ error) {
	response, err := readHTTP(r)
	if err != nil {
		return a, err
	}
	status := numberAfter(response, "HTTP/1.1 ")
	a.isAllowed = status == 200
	if !a.isAllowed && !bytes.Contains(response, []byte("operation_not_permitted")) {
		a.failure = string(response)
	}
	a.isFresh = !a.isAllowed || bytes.Contains(response, []byte("Tenantry-Freshness: fresh"))
	a.cost = numberAfter(response, "Tenantry-Cost: ")
	a.balance = -1
	return a, nil
}

func readRedis(r *bufio.Reader) (a scaleAnswer, _ error) {
	reply := make([]byte, 0, 256) // its values, with a space after each
	for left := 1; left > 0; left-- {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return a, err
		}
		switch line[0] {
		case '-':
			a.failure = string(line)
		case '*':
			left += numberAfter(line, "*")
		case '$':
			if numberAfter(line, "$") < 0 {
				continue
			}
			if line, err = r.ReadSlice('\n'); err != nil {
				return a, err
			}
			reply = append(append(reply, line[:len(line)-2]...), ' ')
		default:
			reply = append(append(reply, line[1:len(line)-2]...), ' ')
		}
	}
	a.isAllowed = bytes.HasPrefix(reply, []byte("allowed 1 "))
	a.isFresh = bytes.Contains(reply, []byte(" fresh "))
	a.cost = numberAfter(reply, " credit_cost ")
	a.balance = numberAfter(reply, " available_credits ")
	return a, nil
}

func readProfileRoute(r *bufio.Reader) (a scaleAnswer, _ error) {
	response, err := readHTTP(r)
	if err != nil {
		return a, err
	}
	head, body, _ := bytes.Cut(response, []byte("\r\n\r\n"))
	status := numberAfter(head, "HTTP/1.1 ")
	isAbsent := status == 404 && bytes.Contains(body, []byte(`"reason":"absent"`))
	if status == 200 {
		a.profile = body
	} else if !isAbsent {
		a.failure = string(response)
	}
	a.isFresh = bytes.Contains(head, []byte("Tenantry-Freshness: fresh"))
	return a, nil
}

// readGet takes each value as fresh. GET does not tell, and its callers rely on the bound.
func readGet(r *bufio.Reader) (a scaleAnswer, _ error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return a, err
	}
	if line[0] != '$' {
		a.failure = string(line)
		return a, nil
	}
	a.isFresh = true
	size := numberAfter(line, "$")
	if size < 0 {
		return a, nil
	}
	value := make([]byte, size+len("\r\n"))
	_, err = io.ReadFull(r, value)
	a.profile = value[:size]
	return a, err
}

// numberAfter returns the whole number after a label, or -1.
func numberAfter(text []byte, label string) int {
	_, rest, _ := bytes.Cut(text, []byte(label))
	digits := len(rest) - len(bytes.TrimLeft(rest, "0123456789"))
	n, err := strconv.Atoi(string(rest[:digits]))
	if err != nil {
		return -1
	}
	return n
}

// connection is the connection of a caller to a node.
type connection struct {
	net.Conn
	protocol

	in       *bufio.Reader
	out      []byte
	received int // bytes
}

func (p protocol) dial(b *testing.B, n *nodetest.Process) *connection {
	dial := new(net.Dialer).DialContext
	if n.Access.TLS != nil {
		dial = (&tls.Dialer{Config: n.Access.TLS}).DialContext
	}
	conn, err := dial(b.Context(), "tcp", p.address(n))
	if err != nil {
		b.Fatal(err)
	}
	c := &connection{Conn: conn, protocol: p}
	c.in = bufio.NewReader(c)
	if n.Access.Token != "" {
		if err := p.logIn(c, n.Access.Token); err != nil {
			b.Fatal(err)
		}
	}
	return c
}

func (c *connection) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received += n
	return n, err
}

// ask sends questions together, and fills in their answers.
func (c *connection) ask(questions []scaleQuestion, answers []scaleAnswer) error {
	c.out = c.out[:0]
	for _, q := range questions {
		c.out = c.appendQuestion(c.out, q)
	}
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return err
	}
	_, err := c.Write(c.out)
	for i := 0; i < len(questions) && err == nil; i++ {
		answers[i], err = c.readAnswer(c.in)
	}
	return err
}
