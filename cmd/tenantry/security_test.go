package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestGuideProtectsThreeNodes runs the commands of docs/adapt.md as a new user would, from the
// tokens to a cluster of three nodes.
func TestGuideProtectsThreeNodes(t *testing.T) {
	t.Parallel()
	// All ports of a random loopback address are free.
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(255), 1+rand.IntN(254))
	redis := redistest.Start(t).Addr()
	start(t, "sample-wrapper", "--listen", host+":9000", "--redis", redis)
	until(t, "the origin serves", func() bool { return answers("http://" + host + ":9000/") })

	// The last node is ready before the others know it.
	script := `echo 'origin: {url: "http://127.0.0.1:9000", timeout: 1m}' > tenantry.yaml
		` + scriptOfSection(t, "adapt.md", "## 6. Run three protected nodes") + `
		start 7070; start 7080; start 7090
		until [ $(tenantry members | grep -c ' ready ') = 3 ]; do :; done
		tenantry check 123 crm.leads.create --token-file app.token
		tenantry check 123 crm.leads.create --token-file prometheus.token || echo is refused`
	script = strings.NewReplacer("127.0.0.1", host, "10.0.0.1", host, "localhost", host).
		Replace(script)

	out := runScript(t, script, "TENANTRY_REDIS_ADDRESSES="+redis)
	for _, want := range []string{"cluster.yaml: valid", "crm.leads.create costs 2.5", "is refused"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output has no %q:\n%s", want, out)
		}
	}
}

// Each script must succeed. Python verifies certificates as "openssl verify -x509_strict" does,
// since its version 3.13.
func TestCreateCertificates(t *testing.T) {
	t.Parallel()
	const functions = `create() { "$CHECKOUT/deploy/create-certificates" "$@"; }
		verify() { openssl verify -x509_strict -CAfile ca.pem "$@" node.pem; }
		fails() { if "$@"; then return 1; fi; }
	`
	upgrades := readFile(t, "CHANGELOG.md")
	reissue := regexp.MustCompile("openssl req -x509 -key [^`]+").FindString(upgrades)
	for name, script := range map[string]string{
		"for servers and clients": `create a.example '*.b.example' 10.0.0.1 fd00::1
			verify -purpose sslclient -verify_hostname tenantry-node
			for name in localhost a.example x.b.example; do
				verify -purpose sslserver -verify_hostname $name
			done
			for address in 127.0.0.1 10.0.0.1 fd00::1; do verify -verify_ip $address; done
			fails verify -verify_hostname c.example`,
		"keys are private": `umask 022; create
			[[ $(find ca.key node.key -perm 600 | wc -l) -eq 2 ]]`,
		"a renewal keeps the authority": `create; cp ca.pem old-ca.pem; cp node.pem old.pem
			create; verify; cmp ca.pem old-ca.pem; fails cmp node.pem old.pem`,
		"a wrong host changes nothing": `create; cp node.pem old.pem; cp node.key old.key
			for host in a.example:7070 a,DNS:b https://a --help '' 10.0.0.300; do
				fails create "$host"
			done
			cmp node.pem old.pem; cmp node.key old.key`,
		"an authority without its key stays": `create; rm ca.key; fails create; verify`,
		"an old authority is issued again": `openssl req -x509 -newkey ec -nodes -out ca.pem \
				-pkeyopt ec_paramgen_curve:P-256 -subj '/CN=tenantry authority' -keyout ca.key
			create; fails verify
			` + reissue + `
			verify`,
	} {
		t.Run(name, func(t *testing.T) { runScript(t, functions+script) })
	}
}

// scriptOfSection returns the shell commands below a heading of the manual, with its subsections.
func scriptOfSection(t *testing.T, file, heading string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(repository, "docs", file))
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(page), "\n"+heading+"\n")
	if !found {
		t.Fatalf("%s has no %q", file, heading)
	}
	level, _, _ := strings.Cut(heading, " ")
	section, _, _ = strings.Cut(section, "\n"+level+" ")
	var script strings.Builder
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```")
	for _, block := range blocks.FindAllStringSubmatch(section, -1) {
		script.WriteString(block[1])
	}
	return script.String()
}

// runScript runs commands in an empty folder, and returns their output. This binary is the command
// tenantry. Nothing that the commands start outlives them.
func runScript(t *testing.T, commands string, env ...string) string {
	t.Helper()
	checkout, err := filepath.Abs(repository)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	bin := filepath.Dir(nodetest.Binary(t))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c",
		"trap 'for job in $(jobs -p); do kill -9 $job; done; wait' EXIT\n"+commands)
	c.Dir = dir
	c.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "CHECKOUT="+checkout)
	c.Env = append(c.Env, env...)
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	nodetest.WatchRaces(t, c)
	out, err := c.CombinedOutput()
	if err != nil {
		logs, _ := filepath.Glob(filepath.Join(dir, "*.log"))
		for _, log := range logs {
			text, _ := os.ReadFile(log)
			out = append(out, text...)
		}
		t.Fatalf("%v:\n%s", err, out)
	}
	return string(out)
}
