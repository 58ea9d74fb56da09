package config_test

import (
	"strings"
	"testing"
)

func TestAddressNotes(t *testing.T) {
	const gossip = "listen: {gossip: '10.0.0.5:7946'"
	for _, tt := range []struct{ file, want string }{
		{"", ""},
		{gossip + "}", "listen.rpc is on loopback"},
		{gossip + ", rpc: '[::1]:7070'}", "listen.rpc is on loopback"},
		{gossip + ", rpc: ':7070'}", ""},
		{gossip + "}\nadvertise: {rpc: '10.0.0.5:80'}", "without a proxy"},
		{gossip + ", rpc: ':7070'}\nadvertise: {rpc: 'localhost:7070'}", "advertise.rpc is on loopback"},
		{"listen: {gossip: ':7946'}", "listen.rpc is on loopback"},
		{"listen: {gossip: ':7946'}\nadvertise: {gossip: '127.0.0.1:7946'}", ""},
	} {
		got := strings.Join(parse(t, tt.file).AddressNotes(), "\n")
		if !strings.Contains(got, tt.want) || (tt.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", tt.file, got, tt.want)
		}
	}
}

func TestNotesAboutOverrides(t *testing.T) {
	role := func(members string) string { return "role: {items: {editor: {" + members + "}}}" }
	const user = "user-status:\n      postgres:\n        tables: {t: {}}\n        query: >\n" +
		"          select 1 as tenant,\n            1 as key\n          from t -- all\n          where a"
	for _, tt := range []struct{ override, want string }{
		{user, `t.yaml:8: kind user-status: YAML joins the lines of the query`},
		{role("permissions: [a.b a.c]"), `the permission "a.b a.c" names one operation`},
		{role("permissions: [docs.*], except: [doc.delete]"), `exception "doc.delete" excepts nothing`},
	} {
		if got := describeKinds("postgres", tt.override); !strings.Contains(got, tt.want) {
			t.Errorf("%s\n got %s\nwant %s", tt.override, got, tt.want)
		}
	}
}
