package main

import (
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/demo"
)

// No test with a demo is parallel. Its traffic does not slow down on a busy machine, and would
// starve the other commands of this process.

// basePort returns the first port of a demo of three nodes whose ports are all free. It stays
// below the ephemeral ports, which the demo's own connections may take, and apart from those of
// redistest and postgrestest, whose servers may be down for a moment.
func basePort(t *testing.T) string {
	t.Helper()
	for range 100 {
		base := 30_000 + rand.IntN(1000)
		if allFree(base, 3*demo.PortStep) && allFree(base+demo.RESPPort, 3*demo.PortStep) {
			return strconv.Itoa(base)
		}
	}
	t.Fatal("no free ports")
	return ""
}

func allFree(first, n int) bool {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		if err != nil {
			return false
		}
		_ = l.Close()
	}
	return true
}

// printedCommands returns the indented lines of a text that start with a command.
func printedCommands(text, command string) (lines []string) {
	for line := range strings.Lines(text) {
		if line, ok := strings.CutPrefix(line, "  "+command+" "); ok {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// curl sends the request of a curl command line. The tests do not need curl itself.
func curl(t testing.TB, line string) (status int, body string) {
	t.Helper()
	method, header, data, url := http.MethodGet, "", "", ""
	for words := shellWords(line); len(words) > 0; {
		word := words[0]
		words = words[1:]
		switch target, ok := map[string]*string{"-X": &method, "-H": &header, "-d": &data}[word]; {
		case ok:
			*target, words = words[0], words[1:]
		case word != "-i":
			url = word
		}
	}
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	if name, value, ok := strings.Cut(header, ": "); ok {
		req.Header.Set(name, value)
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(text)
}

// shellWords splits a line at spaces outside of single quotes.
func shellWords(line string) (words []string) {
	for i, part := range strings.Split(line, "'") {
		if i%2 == 1 {
			words = append(words, part)
		} else {
			words = append(words, strings.Fields(part)...)
		}
	}
	return words
}

// demoEvent is the example of the specification.
const demoEvent = `{"eventId":"change-123","eventType":"credit-config-changed","tenantId":"123",` +
	`"data":{"operationCode":"crm.leads.create","changedFields":["credit_cost"],` +
	`"newValue":3.0,"oldValue":2.5}}`

// terminalRows counts the rows that a text fills in a terminal of 80 columns.
func terminalRows(text string) (rows int) {
	for line := range strings.SplitSeq(text, "\n") {
		rows += max(1, (len(line)+79)/80)
	}
	return rows
}

// TestDemoCommandsWork runs the commands that the demo prints, and tries its other routes.
func TestDemoCommandsWork(t *testing.T) {
	base := basePort(t)
	demo := start(t, "demo", "--base-port", base, "--tenants", "3", "--latency", "1ms")
	until(t, "the demo is ready",
		func() bool { return strings.Contains(demo.out.String(), "Ctrl-C ends the demo.") })
	welcome := strings.ReplaceAll(demo.out.String(), commandName(os.Args[0]), "bin/tenantry")
	if rows := terminalRows(welcome); rows > 24 {
		t.Errorf("the demo fills %d rows, want at most 24:\n%s", rows, welcome)
	}
	port := func(usual int) string {
		first, _ := strconv.Atoi(base)
		return strconv.Itoa(first + usual - 7070)
	}
	ports := strings.NewReplacer("7070", base, "7073", port(7073), "7080", port(7080))
	readme := ports.Replace(readFile(t, "README.md"))

	lines := printedCommands(welcome, "curl")
	inReadme := printedCommands(strings.ReplaceAll(readme, "\n$ ", "\n  "), "curl")
	if diff := cmp.Diff(inReadme[:3], lines); diff != "" {
		t.Fatalf("the first requests differ (-README +demo):\n%s", diff)
	}
	node := "localhost:" + base
	origin := "localhost:" + port(7073)
	inTenant := "-H 'X-Tenant-Id: 123' " + node
	for _, step := range []struct{ request, want string }{
		{lines[0], `"allowed":true`},
		{inTenant + "/api/credits/check/crm.leads.create?userId=user-1", `"canAfford":true`},
		{inTenant + "/api/users/user-1", `"userId":"user-1"`},
		{node + "/v1/tenants/123/entries/role/sales-manager", `"permissions":[`},
		{lines[1], `"creditCost":150`},
		{lines[2], "credits_insufficient"},
		{
			"-X PUT " + origin + `/api/tenants/123/user-status/user-2 -d '{"status":"suspended"}'`,
			`"status":"suspended"`,
		},
		{
			"-X POST -H 'Content-Type: application/json' " +
				node + "/tenantry.v1.EntitlementService/Authorize " +
				`-d '{"tenant":"123","operation":"crm.leads.create","userId":"user-2"}'`,
			"user_inactive",
		},
	} {
		until(t, "curl "+step.request+" answers "+step.want, func() bool {
			status, body := curl(t, strings.Replace(step.request, "localhost", "http://localhost", 1))
			return status == http.StatusOK && strings.Contains(body, step.want)
		})
	}
	until(t, "the node returns the changed cost", func() bool {
		check := tenantry("", "check", "123", "crm.leads.create", "--server", "http://"+node)
		return check.out == "crm.leads.create costs 150\n"
	})

	ring := strings.Fields(printedCommands(welcome, "bin/tenantry")[0])
	until(t, "the tenant has the owners that the README shows", func() bool {
		owners, _, _ := strings.Cut(tenantry("", ring...).out, "\n")
		return strings.Contains(readme, " ring 123\n"+owners+"\n")
	})

	lines = printedCommands(welcome, "redis-cli")
	got, err := exec.Command("redis-cli", strings.Fields(lines[0])...).CombinedOutput()
	if err != nil || !strings.Contains(string(got), `"permissions":[`) {
		t.Errorf("redis-cli %s: %s, %v", lines[0], got, err)
	}

	redis := "localhost:" + port(7072)
	until(t, "only the two owners receive the event", func() bool {
		publish := tenantry(demoEvent, "publish", "123", "credit-configs", "--redis", redis)
		return strings.Contains(publish.out, "to 2 subscribers")
	})
	tenantry("", "demo", "--base-port", base).expect(t, 2, "", "choose other ports with --base-port")
}

func TestDemoStopsItsOriginLast(t *testing.T) {
	refused := regexp.MustCompile(`msg="origin .*connection refused`)
	var demo *background
	t.Cleanup(func() { // after the cleanup of start
		if log := demo.errs.String(); refused.MatchString(log) {
			t.Errorf("the nodes lost their origin:\n%s", log)
		}
	})
	demo = start(t, "demo", "--base-port", basePort(t), "--tenants", "50", "--traffic")
	until(t, "the demo has traffic",
		func() bool { return strings.Contains(demo.out.String(), " reads, ") })
}

func TestDemoEndsAfterDuration(t *testing.T) {
	for duration := time.Second; ; duration *= 2 { // a busy machine needs more time to start it
		demo := tenantry("", "demo", "--nodes", "1", "--base-port", basePort(t), "--tenants", "0",
			"--for", duration.String())
		if strings.Contains(demo.out, "Tenantry demo: one node, ready.") || duration > time.Minute {
			demo.expect(t, 0, "ready.", "")
			break
		}
	}
	tenantry("", "demo", "--base-port", "65535").expect(t, 2, "", "--base-port 65535")
	tenantry("", "demo", "--for", "a while").expect(t, 2, "", "--for")
}
