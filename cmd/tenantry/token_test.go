package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestTokenNew(t *testing.T) {
	t.Parallel()
	got := tenantry("", "token", "new", "--name", "crm-backend", "--tenants", "123,acme-*")
	got.expect(t, 0, "tenantry_", "")
	token, entry, _ := strings.Cut(got.out, "\n")
	if strings.Contains(entry, token) {
		t.Errorf("the entry has the token: %s", entry)
	}
	pasted := file(t, "tokens.yaml", "tokens:"+entry)
	tenantry(token+"\r\n", "token", "check", pasted, "--token-file", "-").
		expect(t, 0, "- name: crm-backend\n", "")
	tenantry("", "token", "check", pasted, "--token-file", file(t, "token", token)).
		expect(t, 0, "- name: crm-backend\n", "")
	tenantry(token+"x", "token", "check", pasted, "--token-file", "-").
		expect(t, 1, "", "no record of this token")

	for _, test := range []struct{ args, errs string }{
		{"--tenants a", "name"},
		{"--name a", "tenants"},
		{"--name a --tenants *b,c", `--tenants: "*b" is neither`},
		{"--name a --tenants b --scope write", `--scope: "write" is not one of read, admin`},
		{"--name a --tenants b --expires 2020-01-01", `--expires "2020-01-01": is not in the future`},
		{"--name a --tenants b --expires 0d", "is not in the future"},
		{"--name a --tenants b --expires -1d", "is not in the future"},
		{"--name a --tenants b --expires soon", "must be a number of days"},
		{"--name a --tenants b --file " + filepath.Join(t.TempDir(), "none", "f"), "no such file"},
	} {
		got := tenantry("", append([]string{"token", "new"}, strings.Fields(test.args)...)...)
		got.expect(t, 2, "", test.errs)
		if got.out != "" {
			t.Errorf("%s printed %s", test.args, got.out)
		}
	}
}

func TestTokenFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "tokens.yaml")
	create := func(args ...string) result {
		args = append([]string{"token", "new", "--file", path, "--tenants", "123"}, args...)
		return tenantry("", args...)
	}
	first := create("--name", "crm-backend")
	first.expect(t, 0, "tenantry_", "added crm-backend to "+path)
	create("--name", "ops", "--scope", "admin", "--expires", "90d").expect(t, 0, "tenantry_", "")
	create("--name", "ops").expect(t, 2, "", "already has a token named ops")
	tenantry(first.out, "token", "check", path, "--token-file", "-").
		expect(t, 0, "- name: crm-backend\n", "")

	tenantry("", "token", "list", path).expect(t, 0, "crm-backend  123      read   never", "")
	var list struct{ Tokens []listedToken }
	got := tenantry("", "token", "list", path, "-o", "json")
	if err := json.Unmarshal([]byte(got.out), &list); err != nil || len(list.Tokens) != 2 {
		t.Fatal(err, got)
	}
	ops := list.Tokens[1]
	if end := time.Until(*ops.Expires); ops.Scope != "admin" || end > 90*24*time.Hour ||
		end < 89*24*time.Hour {
		t.Errorf("got %+v", ops)
	}
}

func TestTokenFileFromWindows(t *testing.T) {
	t.Parallel()
	path := file(t, "tokens.yaml", "\ufefftokens:\r\n- name: a\r\n  tenants: [123]\r\n"+
		"  scope: Admin\r\n  expires: 2999-03-25 03:31:38Z\r\n  sha256: "+strings.Repeat("AB", 32))
	tenantry("", "token", "new", path, "--name", "b", "--tenants", "c", "--expires", "12h").
		expect(t, 0, "tenantry_", "added b")
	tenantry("", "token", "list", path).expect(t, 0, "admin  2999-03-25T03:31:38Z", "")
}

func TestTokenCheck(t *testing.T) {
	t.Parallel()
	old := tenantry("", "token", "new", "--name", "old", "--tenants", "*", "--expires", "2999-01-01")
	token, entry, _ := strings.Cut(old.out, "\n")
	path := file(t, "tokens.yaml", "tokens:"+entry)
	tenantry("", "token", "check", path).expect(t, 0, path+": valid\n", "")

	expired := file(t, "expired.yaml", "tokens:"+strings.Replace(entry, "2999", "2020", 1))
	if err := os.Chmod(expired, 0o644); err != nil {
		t.Fatal(err)
	}
	check := tenantry("", "token", "check", expired)
	check.expect(t, 0, "the token old expired on 2020-01-01", "")
	check.expect(t, 0, "note: every user of this machine can read", "")
	tenantry("", "token", "list", expired).expect(t, 0, "2020-01-01T00:00:00Z  expired", "")
	tenantry(token, "token", "check", expired, "--token-file", "-").
		expect(t, 1, "name: old", "the token expired on 2020-01-01")

	bad := file(t, "bad.yaml", "tokens:\n- name: a\n  tenants: ['*b']\n  scpoe: read\n")
	for _, command := range []string{"check", "list"} {
		got := tenantry("", "token", command, bad)
		got.expect(t, 2, "", "bad.yaml:2: tokens[0].sha256: is missing")
		got.expect(t, 2, "", "bad.yaml:3: tokens[0].tenants[0]: ")
		got.expect(t, 2, "", "bad.yaml:4: tokens[0].scpoe: unknown key")
		tenantry("", "token", command, bad+".none").expect(t, 2, "", "no such file")
	}
	tenantry("a b", "token", "check", path, "--token-file", "-").expect(t, 2, "", "--token-file: ")
}
