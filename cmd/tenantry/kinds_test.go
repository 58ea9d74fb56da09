package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/kindstry"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const shopKinds = repository + "/deploy/kinds/feature-flags.yaml"

func TestKindsTrySamples(t *testing.T) {
	t.Parallel()
	event := file(t, "event.json", specEvent)
	for _, test := range []struct {
		kinds, tenant string
		args, want    []string
	}{
		{"crm", "123", []string{
			"--event", event, "--key", "hierarchy=org-1", "--key", "credit-config=crm.leads.create",
		}, []string{
			"credit-config\n", "  list                    came  10 documents\n",
			"                          kept  10 documents\n",
			`{"cost":2.5}, version 1`, "  item user-1 ", `kept  {"userId":`, "  item org-1 ",
			"  event crm.leads.create  came  {\"eventId\":\"change-123\"", `{"cost":3.0}, no version`,
			"not tried; add --key history=KEY",
			"decision: may user-1 run crm.leads.create?\n  yes: it costs 2.5 of 100 credits\n",
		}},
		{"shop", "acme", []string{"--key", "banner=welcome", "--key", "price=sku-1"}, []string{
			`{"enabled":true,"rollout":12.50}, version 7`, "item eu/loyal", `"title":"Welcome"`,
			`"currency":"EUR"}, no version`,
		}},
	} {
		server := httptest.NewServer(samplewrapper.New(samplewrapper.Config{Kinds: test.kinds}))
		defer server.Close()
		kinds := test.kinds
		if kinds == "shop" {
			kinds = shopKinds
		}
		args := append([]string{
			"kinds", "try", kinds, "--tenant", test.tenant, "--origin", server.Listener.Addr().String(),
		}, test.args...)
		got := patient.tenantry("", args...)
		for _, text := range test.want {
			if got.status != 0 || !strings.Contains(got.out, text) {
				t.Errorf("%s: no %q in status %d\n%s%s", test.kinds, text, got.status, got.out, got.errs)
			}
		}
		asJSON := patient.tenantry("", append(args, "-o", "json")...)
		var report struct{ Steps []kindstry.Step }
		if err := json.Unmarshal([]byte(asJSON.out), &report); err != nil || len(report.Steps) < 7 {
			t.Errorf("%s: %v, %+v", test.kinds, err, report)
		}
	}
}

const tryKinds = `kinds:
  - name: thing
    class: critical
    topics: [{name: things}]
    event: {key: event.data.id}
    document:
      key: doc.id
      value: {size: doc.size}
    origin:
      one: /things/{key}
      list: /things
    ttl: 1m
`

func TestKindsTryFindsMistakes(t *testing.T) {
	t.Parallel()
	kinds := file(t, "k.yaml", tryKinds)
	for _, test := range []struct {
		name, list, item string
		event            string
		want             []string
	}{
		{"envelope", `{"data":[{"id":"a","size":1}]}`, `{"id":"a"}`, "",
			[]string{"k.yaml:10: ", `came   200 application/json "{\"data\":[`,
				`set origin.items: body["data"]`}},
		{"envelope of an item", `[{"id":"a","size":1}]`, `{"result":{"id":"a","size":1}}`, "",
			[]string{`set origin.document: body["result"]`}},
		{"missing key in the list", `[{"size":1}]`, `{"id":"a","size":1}`, "",
			[]string{"k.yaml:7: list, index 0: the document's key is missing: doc.id"}},
		{"no list", `{"error":"no"}`, `{"id":"a","size":1}`, "",
			[]string{"k.yaml:11: the origin has no such list"}},
		{"missing key", `{}`, `{"size":1}`, "", []string{
			"k.yaml:7: the document's key is missing", `item a  came   {"size":1}`,
		}},
		{"null", `[{"id":"a","size":1}]`, `null`, "",
			[]string{"set origin.absent: {status: [200, 404, 410]}"}},
		{"missing value", `[{"id":"a","size":1}]`, `{"id":"a"}`, "",
			[]string{"k.yaml:8: the document's value"}},
		{"another item", `[{"id":"a","size":1}]`, `{"id":"b","size":1}`, "", []string{"k.yaml:10: "}},
		{"other values", `[{"id":"a","size":1}]`, `{"id":"a","size":2}`, "",
			[]string{`the list has a different value: {"size":1}`}},
		{"HTML", `[{"id":"a","size":1}]`, "", "", []string{"k.yaml:10: status 404"}},
		{"closed connection", `[{"id":"a","size":1}]`, "close", "", []string{
			"kept   one document", "k.yaml:10: EOF",
		}},
		{"event", `[{"id":"a","size":1}]`, `{"id":"a","size":1}`, `{"data":{}}`,
			[]string{"no kind can use the event"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body := test.item
				if r.URL.Path == "/things" {
					body = test.list
				}
				if body == "" || body == `{"error":"no"}` {
					http.Error(w, cmp.Or(body, "<html>"), http.StatusNotFound)
					return
				}
				if body == "close" {
					panic(http.ErrAbortHandler)
				}
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprint(w, body)
			}))
			defer server.Close()
			args := []string{
				"kinds", "try", kinds, "--tenant", "t", "--origin", server.URL, "--key", "thing=a",
			}
			if test.event != "" {
				args = append(args, "--event", "-")
			}
			got := patient.tenantry(test.event, args...)
			for _, text := range test.want {
				if got.status != 1 || !strings.Contains(got.out, text) {
					t.Errorf("no %q in status %d\n%s%s", text, got.status, got.out, got.errs)
				}
			}
		})
	}
}

// TestKindsTryExplainsTypos tries files with one wrong name in an expression.
func TestKindsTryExplainsTypos(t *testing.T) {
	t.Parallel()
	const typos = `kinds:
  - name: thing
    class: critical
    topics: [{name: things}]
    event:
      key: event.data.id
      value:
        color: event.data.color
        size: event.data.size
    document:
      key: doc.id
      version: doc.version
      value:
        color: doc.color
        size: doc.size
    origin: {one: "/things/{key}", list: /things}
    ttl: 1m
  - name: other
    class: critical
    topics: [{name: others}]
    event: {key: event.data.otherId}
    document: {key: doc.id}
    origin: {one: "/things/{key}"}
    ttl: 1m
`
	const item = `{"id":"a","size":1,"color":"red","version":3}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path == "/things" {
			fmt.Fprint(w, "["+item+"]")
			return
		}
		fmt.Fprint(w, item)
	}))
	defer server.Close()
	for _, test := range []struct {
		right, wrong string
		status       int
		want         string
	}{
		{"", "", 0, `kept  {"color":"red","size":1}, version 4`},
		{"", "", 0, "/k.yaml:21: event.data.otherId: the field is missing"},
		{"doc.id", "doc.idd", 1, "k.yaml:11: list, index 0: the document's key is missing: doc.idd"},
		{"doc.size", "doc.sice", 1, `k.yaml:15: list, index 0: the document's value: "size": `},
		{"doc.version", "doc.revision", 0, "/k.yaml:12: the document has no version in doc.revision"},
		{"event.data.size", "event.data.sice", 1, `k.yaml:9: the event's value: "size": `},
		{"event.data.id", "event.data.idd", 1, "k.yaml:6: event.data.idd: the field is missing"},
		{"event.data.id", "event.data.idd", 1, "no kind can use the event"},
	} {
		kinds := file(t, "k.yaml", strings.Replace(typos, test.right, test.wrong, 1))
		got := patient.tenantry(`{"version":4,"data":`+item+`}`, "kinds", "try", kinds, "--tenant", "t",
			"--origin", server.URL, "--event", "-")
		got.expect(t, test.status, test.want, "")
	}
}

func TestKindsTryShowsAnInheritedKeyAndVersion(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/users/ann") {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"id":"ann"}`)
	}))
	defer server.Close()
	try := func(override string) string {
		config := file(t, "t.yaml", "kinds: {preset: crm, overrides: {user: "+override+"}}")
		return patient.tenantry("", "kinds", "try", "--config", config, "--origin", server.URL,
			"--tenant", "t", "--key", "user=ann").out
	}

	got := try("{ttl: 1m}")
	for _, want := range []string{
		"which item this is; the override inherits `doc.userId` from the preset; " +
			"to replace it, set kinds.overrides.user.document.key to your own expression\n",
		"no version in doc.version; the override inherits `doc.version` from the preset; " +
			"to remove it, set kinds.overrides.user.document.version to null\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}

	got = try("{document: {key: doc.name, version: doc.revision}}")
	for _, want := range []string{"which item this is\n", "no version in doc.revision\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

func TestKindsTryUsage(t *testing.T) {
	t.Parallel()
	good := file(t, "good.yaml", tryKinds)
	origin := httptest.NewServer(http.NotFoundHandler())
	defer origin.Close()
	for _, test := range []struct {
		args   string
		status int
		errs   string
	}{
		{good + " --tenant t --origin 127.0.0.1:1", 3, "the origin is unreachable"},
		{good + " --tenant t --origin ftp://x", 2, "--origin"},
		{good + " --origin http://127.0.0.1:1", 2, "tenant"},
		{good + " --tenant a/b", 2, "--tenant"},
		{good + " --tenant t --key thing", 2, "KIND=KEY"},
		{good + " --tenant t --key other=x", 2, "no such kind"},
		{good + " --tenant t --header nothing", 2, "--header"},
		{good + ".none --tenant t", 2, "no such file"},
		{good + " --tenant t --origin " + origin.URL + " --event none", 2, "--event: open none"},
		{file(t, "bad.yaml", "kinds: [{name: a}]\n") + " --tenant t", 2, "bad.yaml:1: "},
	} {
		tenantry("", append([]string{"kinds", "try"}, strings.Fields(test.args)...)...).
			expect(t, test.status, "", test.errs)
	}
}

// step is a command of a page with its output.
type step struct{ command, output string }

// consoleSteps returns the commands of all console blocks.
func consoleSteps(page string) (steps []step) {
	inBlock, open := false, false // open: the command continues on the next line
	for line := range strings.Lines(page) {
		switch {
		case strings.HasPrefix(line, "```"):
			inBlock = strings.HasPrefix(line, "```console")
		case !inBlock:
		case open:
			last := &steps[len(steps)-1]
			last.command += line
			open = strings.HasSuffix(line, "\\\n") ||
				strings.Contains(last.command, "<<'END'") && line != "END\n"
		case strings.HasPrefix(line, "$ "):
			steps = append(steps, step{command: line[2:]})
			open = strings.HasSuffix(line, "\\\n") || strings.Contains(line, "<<'END'")
		default:
			steps[len(steps)-1].output += line
		}
	}
	return steps
}

// TestKindsShop follows kinds outside the presets from "kinds try" to a changed answer of a node.
// It runs the commands of testdata/shop.md as they are written, but with free ports.
func TestKindsShop(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("testdata/shop.md")
	if err != nil {
		t.Fatal(err)
	}
	shell := newShell(t)
	steps := consoleSteps(string(page))
	if len(steps) < 8 {
		t.Fatalf("only %d commands", len(steps))
	}
	for _, s := range steps {
		if command, ok := strings.CutSuffix(strings.TrimSpace(s.command), "&"); ok {
			nodetest.SpawnCommand(t, shell.command("exec "+command))
			continue
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		got := shell.run(s.command)
		for got != s.output && ctx.Err() == nil {
			<-time.After(50 * time.Millisecond) // sleep: polls for a command in the background
			got = shell.run(s.command)
		}
		cancel()
		if got != s.output {
			t.Fatalf("%sgot\n%s\nwant\n%s", s.command, got, s.output)
		}
	}
}

// shell runs commands in a folder with bin/tenantry and the repository's files.
type shell struct {
	*testing.T
	folder  string
	environ []string
	ports   *strings.Replacer
}

func newShell(t *testing.T) *shell {
	t.Helper()
	s := &shell{T: t, folder: t.TempDir()}
	port := func(address string) string { _, p, _ := net.SplitHostPort(address); return p }
	redis, origin, rpc := redistest.Start(t).Addr(), freeAddress(t), freeAddress(t)
	s.ports = strings.NewReplacer(":9000", ":"+port(origin), ":7070", ":"+port(rpc))
	s.environ = append(os.Environ(), "TENANTRY_SERVER=http://"+rpc,
		"TENANTRY_LISTEN_RPC="+rpc, "TENANTRY_LISTEN_ADMIN="+freeAddress(t),
		"TENANTRY_LISTEN_GOSSIP="+freeAddress(t), "TENANTRY_REDIS_ADDRESSES="+redis,
		"TENANTRY_ORIGIN_URL=http://"+origin)
	deploy, err := filepath.Abs(repository + "/deploy")
	if err != nil {
		t.Fatal(err)
	}
	script := fmt.Sprintf("#!/bin/sh\n"+
		"case $1 in sample-wrapper) set -- \"$@\" --listen %s --redis %s;; esac\nexec %q \"$@\"\n",
		origin, redis, nodetest.Binary(t))
	for _, err := range []error{
		os.Symlink(deploy, filepath.Join(s.folder, "deploy")),
		os.Mkdir(filepath.Join(s.folder, "bin"), 0o700),
		os.WriteFile(filepath.Join(s.folder, "bin", "tenantry"), []byte(script), 0o700),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func (s *shell) command(text string) *exec.Cmd {
	c := exec.Command("bash", "-c", s.ports.Replace(text))
	c.Dir, c.Env = s.folder, s.environ
	return c
}

// run returns the standard output of a command.
func (s *shell) run(text string) string {
	c := s.command(text)
	nodetest.WatchRaces(s, c)
	out, _ := c.Output()
	return string(out)
}

func TestConsoleSteps(t *testing.T) {
	t.Parallel()
	got := consoleSteps("```sh\n$ no\n```\n```console\n" +
		"$ a \\\n  b\n1\n2\n$ cat <<'END'\nx\nEND\n$ c\n```\n")
	want := []step{{"a \\\n  b\n", "1\n2\n"}, {"cat <<'END'\nx\nEND\n", ""}, {"c\n", ""}}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
