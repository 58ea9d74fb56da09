package config_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const rpcFromPort = `listen: {rpc: ":${PORT}"}`

func TestPortFromVariable(t *testing.T) {
	const (
		unset    = "listen.rpc: needs the variable PORT, which is not set or empty"
		notAPort = "f:1: listen.rpc: needs a port in the variable PORT;"
		misused  = `f:1: listen.rpc: has a $, but only the whole port may be a variable`
		own      = "TENANTRY_LISTEN_RPC"
	)
	for _, tt := range []struct {
		text      string
		variables []string
		want      string
	}{
		{rpcFromPort, []string{"PORT=8080"}, "rpc: :8080\n"},
		{rpcFromPort, []string{"PORT= 8080\r\n"}, "rpc: :8080\n"},
		{"listen:\n  rpc: :${PORT}", []string{"PORT=8080"}, "rpc: :8080\n"},
		{`listen: {rpc: ":${TENANTRY_MINE}"}`, []string{"TENANTRY_MINE=80"}, "rpc: :80\n"},
		{rpcFromPort, nil, "f:1: " + unset},
		{rpcFromPort, []string{"PORT="}, "f:1: " + unset},
		{rpcFromPort, []string{"PORT=65536"}, notAPort},
		{rpcFromPort, []string{"PORT=-1"}, notAPort},
		{rpcFromPort, []string{"PORT=http"}, notAPort},
		{rpcFromPort, []string{"PORT=:1]:80"}, notAPort},
		{rpcFromPort, []string{"PORT=postgres://a:hunter2@db"}, notAPort},
		{rpcFromPort, []string{"PORT=7071"}, "has the same port as listen.rpc"},
		{`listen: {rpc: "${PORT}"}`, []string{"PORT=8080"}, misused},
		{`listen: {rpc: :${PORT}}`, []string{"PORT=8080"}, "f:1: has ${NAME} within brackets"},
		{`listen: {rpc: ":$PORT"}`, []string{"PORT=8080"}, misused},
		{`listen: {rpc: ":1${PORT}"}`, []string{"PORT=80"}, misused},
		{`listen: {rpc: ":${PORT:-8080}"}`, nil, misused},
		{`listen: {rpc: "${HOST}:${PORT}"}`, []string{"HOST=a", "PORT=80"}, misused},
		{`listen: {rpc: "a b:${PORT}"}`, []string{"PORT=80"}, `f:1: listen.rpc: "a b:80" is not an`},

		{rpcFromPort, []string{own + "=:80"}, "rpc: :80\n"},
		{rpcFromPort, []string{own + "=:${TENANTRY_MINE}", "TENANTRY_MINE=81"}, "rpc: :81\n"},
		{"", []string{own + "=:${PORT}"}, own + ": " + unset},
	} {
		got := shown(t, tt.text, tt.variables...)
		hasExcess := strings.Contains(got, "hunter2") || strings.Contains(got, "literally") ||
			strings.Count(got, "listen.rpc") > 1
		if !strings.Contains(got, tt.want) || hasExcess {
			t.Errorf("%s with %q:\n%s\nwant only %q", tt.text, tt.variables, got, tt.want)
		}
	}
}

func TestPortFromVariableEqualsTheNumber(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		key := rapid.SampledFrom([]string{"rpc", "admin", "gossip", "resp"}).Draw(r, "key")
		host := rapid.SampledFrom([]string{"", "0.0.0.0", "[::1]", "localhost"}).Draw(r, "host")
		name := rapid.StringMatching(`[A-Z_]_[a-zA-Z0-9_]{0,8}`).Draw(r, "name")
		port := fmt.Sprint(rapid.IntRange(8000, 65535).Draw(r, "port"))
		address := host + ":${" + name + "}"

		want := shown(t, fmt.Sprintf("listen: {%s: %q}", key, host+":"+port))
		byFile := shown(t, fmt.Sprintf("listen: {%s: %q}", key, address), name+"="+port)
		byVariable := shown(t, "", config.Variable("listen."+key)+"="+address, name+"="+port)
		if byFile != want || byVariable != want {
			r.Errorf("got\n%s\nand\n%s\nwant\n%s", byFile, byVariable, want)
		}
	})
}

func TestUnusedPortNeedsNoVariable(t *testing.T) {
	variables := []string{"TENANTRY_LISTEN_ADMIN=:${PORT}"}
	for _, options := range []config.Options{config.ForDatabase(), config.ForRoutes()} {
		_, err := options.Parse("f", []byte(rpcFromPort), variables)
		if err != nil {
			t.Error(err)
		}
	}
	replica := shown(t, "{redis: {mode: none}, listen: {gossip: ':${PORT}'}}")
	if strings.Contains(replica, "PORT") {
		t.Errorf("a replica needs the port of the gossip:\n%s", replica)
	}
}

func TestDevTakesPortFromVariable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f.yaml")
	err := os.WriteFile(file, []byte(rpcFromPort), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	dev := config.Dev{Host: "127.0.0.1"}
	c, err := dev.Load(file, []string{"PORT=8080"})
	if err != nil || c.Listen.RPC != "127.0.0.1:8080" {
		t.Errorf("got %+v, %v", c, err)
	}
	_, err = dev.Load(file, nil)
	if !strings.Contains(fmt.Sprint(err), "needs the variable PORT") {
		t.Errorf("without the variable, got %v", err)
	}
}

// FuzzPortFromVariable checks that a variable changes only the port.
func FuzzPortFromVariable(f *testing.F) {
	for _, value := range []string{"80", " 80", "080", "80, a: b", "${PORT}", ":1]:80", ""} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		c, err := config.Options{}.Parse("f",
			[]byte(`listen: {rpc: "[::1]:${PORT}"}`), []string{"PORT=" + value})
		if err != nil {
			return
		}
		if string(c.Listen.RPC) != "[::1]:"+strings.TrimSpace(value) || c.Listen.RPC.Host() != "::1" {
			t.Errorf("%q gives %q", value, c.Listen.RPC)
		}
	})
}
