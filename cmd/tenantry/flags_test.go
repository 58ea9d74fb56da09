package main

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestFileAsArgumentOrFlag passes a broken file, so that each command stops after reading it.
func TestFileAsArgumentOrFlag(t *testing.T) {
	t.Parallel()
	broken := file(t, "broken", "\n\ta: b\n")
	for command, flag := range map[string]string{
		"serve": "config", "config check": "config", "config show": "config", "size": "config",
		"events check": "config", "sample-wrapper": "config", "kinds show": "file",
		"kinds try --tenant 1": "file", "token list": "file", "token check": "file",
		"token new --name a --tenants b": "file", "publish 123 roles": "data",
	} {
		run := func(more ...string) result {
			return tenantry("", append(strings.Fields(command), more...)...)
		}
		run(broken).expect(t, 2, "", broken+":2: ")
		run("--"+flag, broken).expect(t, 2, "", broken+":2: ")
		run(broken, "--"+flag, broken).expect(t, 2, "", "pass only one")
	}
	conf := file(t, "c.yaml", "kinds: {overrides: {role: {ttl: 2d}}}")
	shown := tenantry("", "kinds", "show", conf)
	tenantry("", "kinds", "show", file(t, "kinds.yaml", shown.out)).expect(t, 0, "ttl: 2d", "")
}

func TestConfigCheckWarnsOfSlips(t *testing.T) {
	t.Parallel()
	kinds := file(t, "k.yaml", "kinds:\n- name: a\n  class: reference\n  origin:\n"+
		"    one: /{tenant}/{key},\n  ttl: 1m\n  topics: [{name: a}]\n  event: {key: event.data.id}")
	tokens := file(t, "t.yaml", "tokens:\n- tenants: [a]\n  name: a,\n  sha256: "+
		strings.Repeat("a", 64))
	conf := file(t, "c.yaml", "origin:\n  url: http://a/b,\nkinds: {file: '"+kinds+"'}\n"+
		"auth: {mode: tokens, tokens_file: '"+tokens+"'}")
	got := tenantry("", "config", "check", conf)
	for _, place := range []string{
		"c.yaml:2: origin.url", "k.yaml:5: kinds[0].origin.one", "t.yaml:3: tokens[0].name",
	} {
		got.expect(t, 0, place+": has a trailing comma", "")
	}
}

func TestTypedFlags(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ command, flag, text, want string }{
		{"get", "max-age", "1d", "24h0m0s"}, {"get", "output", "JSON", "json"},
		{"serve", "insecure", "Yes", "true"}, {"size", "memory", "1.5Gi", "1536MiB"},
		{"size", "tenants", "1e5", "100000"},
	} {
		c, _, _ := rootCommand(environment{}).Find([]string{test.command})
		err := c.ParseFlags([]string{"--" + test.flag + "=" + test.text})
		if got := c.Flag(test.flag).Value.String(); got != test.want || err != nil {
			t.Errorf("%+v: got %s, %v", test, got, err)
		}
	}
	if help := tenantry("", "get", "--help").out; strings.Contains(help, "(default 0s)") {
		t.Error(help)
	}
}

func TestPublishTypedFiles(t *testing.T) {
	t.Parallel()
	address := redistest.Start(t).Addr()
	var env variables
	publish := func(text string, flags ...string) result {
		args := []string{"publish", "123", "roles", file(t, "e.json", text), "--redis", address}
		return env.tenantry("", append(args, flags...)...)
	}
	const good = `{"data":{"roleId":"r"}}`
	publish("\ufeff"+good+"\r\n").expect(t, 0, "published", "")
	publish("\n{\n\"data\": {},\n}", "--version=2").
		expect(t, 2, "", "e.json:3: not JSON: a trailing comma")
	publish(good+"\n\n{\u00a0}", "--lines").expect(t, 2, "", "e.json:3: not JSON: a no-break space")
	env = variables{"TENANTRY_KINDS_PRESET=crm-live"}
	publish(`{"data":{}}`).expect(t, 2, "", "no_key")
}
