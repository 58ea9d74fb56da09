package acceptance

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/gatewaytest"
)

// guardedApp sends the requests of the tests.
type guardedApp struct{ *gatewaytest.GuardedApp }

func startGuardedApp(t *testing.T, proxy string, changes ...string) *guardedApp {
	t.Helper()
	return &guardedApp{gatewaytest.StartGuardedApp(t, proxy, changes...)}
}

// withoutHost is the version of HTTP/1 in which a request needs no Host header.
const withoutHost = " HTTP/1.0"

// exchange writes a request as it is, and returns the response with its body. A line that
// ends with [withoutHost] gets no Host header.
func (g *guardedApp) exchange(address, line, content string,
	headers ...string) (*http.Response, string) {
	g.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		g.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if !strings.HasSuffix(line, withoutHost) {
		line += " HTTP/1.1"
		if !slices.ContainsFunc(headers, func(h string) bool { return strings.HasPrefix(h, "Host:") }) {
			headers = append(headers, "Host: "+address)
		}
	}
	headers = append(headers, fmt.Sprint("Content-Length: ", len(content)), "", content)
	fmt.Fprintf(conn, "%s\r\n%s", line, strings.Join(headers, "\r\n"))
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		g.Fatalf("%s: %v", line, err)
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return res, string(body)
}

// send returns the status of a request, and its reasons or the body of a 200.
func (g *guardedApp) send(address, line string, headers ...string) string {
	g.Helper()
	res, body := g.exchange(address, line, "{}", headers...)
	if res.StatusCode != http.StatusOK {
		return strings.TrimSpace(res.Status[:4] + res.Header.Get("Tenantry-Reasons"))
	}
	return "200 " + body
}

func (g *guardedApp) expect(address, want, line string, headers ...string) {
	g.Helper()
	if got := g.send(address, line, headers...); got != want {
		g.Errorf("%s with %.40q: got %s, want %s", line, headers, got, want)
	}
}
