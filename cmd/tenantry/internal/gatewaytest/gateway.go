package gatewaytest

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/net/websocket"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
)

// GuardedApp is an application behind a proxy and a node, both configured as in docs/gateway.md.
type GuardedApp struct {
	testing.TB

	ProxyName  string
	Node       *nodetest.Process
	app        string // URL; it repeats the headers that the gateway sets
	ProxyToken string
	Sign       func(claims map[string]any) string
}

// PageOrigin is the origin that the proxies allow.
const PageOrigin = "https://app.example.com"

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

// StartGuardedApp takes pairs of an old and a new text for the configuration of the node.
func StartGuardedApp(tb testing.TB, proxy string, changes ...string) *GuardedApp {
	tb.Helper()
	keysFile, sign := NewIssuer(tb)
	keys := nodetest.StartOrigin(tb, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, keysFile)
	}))
	token, hash := tokens.Generate()
	file := nodetest.WriteFile(tb, "tokens.yaml",
		`tokens: [{name: proxy, tenants: ["*"], sha256: `+hash+"}]")
	config := strings.NewReplacer("proxy: nginx", "proxy: "+proxy,
		"https://login.example.com/.well-known/jwks.json", keys).
		Replace(pageBlock(tb, "Configure the nodes"))
	config = strings.NewReplacer(changes...).Replace(config)
	config += fmt.Sprintf("kinds: {preset: crm-live}\nauth: {mode: tokens, tokens_file: %q}", file)
	origin := nodetest.StartOrigin(tb, samplewrapper.New(samplewrapper.Config{Tenants: 1}))
	app := nodetest.StartOrigin(tb, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			websocket.Handler(func(c *websocket.Conn) { io.Copy(c, c) }).ServeHTTP(w, r)
			return
		}
		size, _ := io.Copy(io.Discard, r.Body)
		w.Header().Set("X-Size", strconv.FormatInt(size, 10))
		w.Header().Set("X-Tenants", r.Header.Get("X-Tenant-Id")+r.Header.Get("X_tenant_id"))
		w.Header().Set("X-Imitated", r.Header.Get("Tenantry_user"))
		w.Header().Set("X-Host", cmp.Or(r.Header.Get("X-Forwarded-Host"), r.Host))
		w.Header().Set("Access-Control-Allow-Origin", PageOrigin) // the proxy must not add a second one
		for _, name := range []string{"Tenant", "User", "Cost", "Freshness", "Token"} {
			fmt.Fprint(w, strings.Join(r.Header.Values("Tenantry-"+name), "+"), "|")
		}
	}))
	node := nodetest.Rig{Origin: origin, Config: config}.Start(tb)
	nodetest.Until(tb, "the node has the keys", func() bool {
		return !strings.Contains(node.Get("/readyz"), "gateway.jwt.jwks")
	})
	return &GuardedApp{tb, proxy, node, app, token, sign}
}

// Login returns the header of a user of the sample service.
func (g *GuardedApp) Login(org any, user string) string {
	return "Authorization: Bearer " + g.Sign(map[string]any{
		"iss": "https://login.example.com/", "aud": "phone", "org": org, "sub": user,
	})
}

// StartProxy starts a proxy that asks the server at a URL. It returns the proxy's address.
func (g *GuardedApp) StartProxy(gateway string) string {
	g.Helper()
	address, folder := nodetest.FreeAddress(g), g.TempDir()
	name := strings.TrimPrefix(g.ProxyName, "ingress-")
	block := pageBlock(g, name)
	if g.ProxyName == "ingress-nginx" { // a plain nginx that asks as the controller does
		block = strings.Replace(block, "X-Original-URI $", "X-Original-URL $scheme://$tenantry_host$", 1)
		block = regexp.MustCompile(`(Content-Length "";)\s+proxy_set_header Host .*`).
			ReplaceAllString(block, "$1")
	}
	_, port, _ := net.SplitHostPort(address)
	block = strings.NewReplacer("127.0.0.1:7070", strings.TrimPrefix(gateway, "http://"),
		"http://127.0.0.1:8080", "http://"+address+", http://*.example.com:"+port,
		"127.0.0.1:3000", strings.TrimPrefix(g.app, "http://"), "127.0.0.1:8080", address,
		"PROXY_TOKEN", g.ProxyToken).Replace(block)
	var command []string
	switch name {
	case "nginx":
		command = nginxCommand(g, folder, block)
	case "caddy":
		file := nodetest.WriteFile(g, "Caddyfile", "{\n\tadmin off\n\tdefault_bind 127.0.0.1\n}\n"+block)
		command = []string{"caddy", "run", "--adapter", "caddyfile", "--config", file}
	case "traefik":
		command = []string{
			"traefik", "--global.checkNewVersion=false", "--entryPoints.web.address=" + address,
			"--providers.file.filename=" + nodetest.WriteFile(g, "dynamic.yml", block),
		}
	}
	env := []string{"XDG_CONFIG_HOME=" + folder, "XDG_DATA_HOME=" + filepath.Join(folder, "data")}
	nodetest.Spawn(g, env, command...)
	nodetest.Until(g, name+" serves", func() bool {
		return nodetest.Answers("http://" + address + "/public/")
	})
	return address
}

// SpawnNginx starts nginx with the contents of its block http, and does not wait.
func SpawnNginx(tb testing.TB, block string) {
	nodetest.Spawn(tb, nil, nginxCommand(tb, tb.TempDir(), block)...)
}

func nginxCommand(tb testing.TB, folder, block string) []string {
	path, _ := exec.LookPath("nginx")
	return []string{
		cmp.Or(path, "/usr/sbin/nginx"), "-p", folder, "-e", "stderr", "-c",
		nodetest.WriteFile(tb, "nginx.conf", "daemon off; master_process off; pid pid; events {}\n"+
			"http { access_log off; client_body_temp_path body; proxy_temp_path proxy;\n"+
			"fastcgi_temp_path f; uwsgi_temp_path u; scgi_temp_path s;\n"+block+"}"),
	}
}
