package measure

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
)

// guardedApp is an application behind a proxy and a node, both configured as in docs/gateway.md.
type guardedApp struct {
	testing.TB

	proxyName  string
	node       *process
	app        string // URL; it repeats the headers that the gateway sets
	proxyToken string
	sign       func(claims map[string]any) string
}

// page is the origin that the proxies allow.
const page = "https://app.example.com"

// pageBlock returns the first block of code after a heading of the page.
func pageBlock(tb testing.TB, heading string) string {
	tb.Helper()
	page, err := os.ReadFile("../../../docs/gateway.md")
	m := regexp.MustCompile("(?is)# " + heading + "\n.*?```\\w+\n(.*?)```").FindSubmatch(page)
	if m == nil {
		tb.Fatalf("the page has no block for %s: %v", heading, err)
	}
	return string(m[1])
}

// startGuardedApp takes pairs of an old and a new text for the configuration of the node.
func startGuardedApp(tb testing.TB, proxy string, changes ...string) *guardedApp {
	tb.Helper()
	keysFile, sign := newIssuer(tb)
	keys := startOrigin(tb, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, keysFile)
	}))
	token, hash := tokens.Generate()
	file := writeFile(tb, "tokens.yaml", `tokens: [{name: proxy, tenants: ["*"], sha256: `+hash+"}]")
	config := strings.NewReplacer("proxy: nginx", "proxy: "+proxy,
		"https://login.example.com/.well-known/jwks.json", keys).
		Replace(pageBlock(tb, "Configure the nodes"))
	config = strings.NewReplacer(changes...).Replace(config)
	config += fmt.Sprintf("kinds: {preset: crm-live}\nauth: {mode: tokens, tokens_file: %q}", file)
	origin := startOrigin(tb, samplewrapper.New(samplewrapper.Config{Tenants: 1}))
	app := startOrigin(tb, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			websocket.Handler(func(c *websocket.Conn) { io.Copy(c, c) }).ServeHTTP(w, r)
			return
		}
		size, _ := io.Copy(io.Discard, r.Body)
		w.Header().Set("X-Size", fmt.Sprint(size))
		w.Header().Set("X-Tenants", r.Header.Get("X-Tenant-Id")+r.Header.Get("X_tenant_id"))
		w.Header().Set("X-Imitated", r.Header.Get("Tenantry_user"))
		w.Header().Set("X-Host", cmp.Or(r.Header.Get("X-Forwarded-Host"), r.Host))
		w.Header().Set("Access-Control-Allow-Origin", page) // the proxy must not add a second one
		for _, name := range []string{"Tenant", "User", "Cost", "Freshness", "Token"} {
			fmt.Fprint(w, strings.Join(r.Header.Values("Tenantry-"+name), "+"), "|")
		}
	}))
	node := rig{origin: origin, config: config}.start(tb)
	until(tb, "the node has the keys", func() bool {
		return !strings.Contains(node.get("/readyz"), "gateway.jwt.jwks")
	})
	return &guardedApp{tb, proxy, node, app, token, sign}
}

// login returns the header of a user of the sample service.
func (g *guardedApp) login(org any, user string) string {
	return "Authorization: Bearer " + g.sign(map[string]any{
		"iss": "https://login.example.com/", "aud": "phone", "org": org, "sub": user,
	})
}

// startProxy starts a proxy that asks the server at a URL. It returns the proxy's address.
func (g *guardedApp) startProxy(gateway string) string {
	g.Helper()
	address, folder := freeAddress(g), g.TempDir()
	name := strings.TrimPrefix(g.proxyName, "ingress-")
	block := pageBlock(g, name)
	if g.proxyName == "ingress-nginx" { // a plain nginx that asks as the controller does
		block = strings.Replace(block, "X-Original-URI $", "X-Original-URL $scheme://$tenantry_host$", 1)
		block = regexp.MustCompile(`(Content-Length "";)\s+proxy_set_header Host .*`).
			ReplaceAllString(block, "$1")
	}
	_, port, _ := net.SplitHostPort(address)
	block = strings.NewReplacer("127.0.0.1:7070", strings.TrimPrefix(gateway, "http://"),
		"http://127.0.0.1:8080", "http://"+address+", http://*.example.com:"+port,
		"127.0.0.1:3000", strings.TrimPrefix(g.app, "http://"), "127.0.0.1:8080", address,
		"PROXY_TOKEN", g.proxyToken).Replace(block)
	var command []string
	switch name {
	case "nginx":
		path, _ := exec.LookPath("nginx")
		command = []string{
			cmp.Or(path, "/usr/sbin/nginx"), "-p", folder, "-e", "stderr", "-c",
			writeFile(g, "nginx.conf", "daemon off; master_process off; pid pid; events {}\n"+
				"http { access_log off; client_body_temp_path body; proxy_temp_path proxy;\n"+
				"fastcgi_temp_path f; uwsgi_temp_path u; scgi_temp_path s;\n"+block+"}"),
		}
	case "caddy":
		file := writeFile(g, "Caddyfile", "{\n\tadmin off\n\tdefault_bind 127.0.0.1\n}\n"+block)
		command = []string{"caddy", "run", "--adapter", "caddyfile", "--config", file}
	case "traefik":
		command = []string{
			"traefik", "--global.checkNewVersion=false", "--entryPoints.web.address=" + address,
			"--providers.file.filename=" + writeFile(g, "dynamic.yml", block),
		}
	}
	spawn(g, []string{"XDG_CONFIG_HOME=" + folder, "XDG_DATA_HOME=" + filepath.Join(folder, "data")},
		command...)
	until(g, name+" serves", func() bool { return answers("http://" + address + "/public/") })
	return address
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
