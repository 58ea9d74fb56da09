package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// The chart's test runs "tenantry members". Its token comes from a Secret that holds the output of
// "tenantry token new", with the newline.
func TestMembersWithTheTokenAsPrinted(t *testing.T) {
	t.Parallel()
	tokensFile := filepath.Join(t.TempDir(), "tokens.yaml")
	created := tenantry("", "token", "new", "--name", "monitoring", "--tenants", "*",
		"--scope", "admin", "--file", tokensFile)
	token, hasNewline := strings.CutSuffix(created.out, "\n")
	if !hasNewline {
		t.Fatalf("token new printed no line: %+v", created)
	}
	protection := nodetest.NewProtection(t)
	protection.Access.Token = token
	node := nodetest.Rig{
		Origin:     "http://" + freeAddress(t),
		Protection: protection,
		Env:        []string{"TENANTRY_AUTH_TOKENS_FILE=" + tokensFile},
	}.Start(t)
	env := variables{"TENANTRY_SERVER=" + node.URL}
	for _, variable := range protection.CommandVariables() {
		if strings.HasPrefix(variable, "TENANTRY_CA=") {
			env = env.with(variable)
		}
	}

	for _, test := range []struct {
		name, token string
		status      int
		out, errs   string
	}{
		{name: "as printed", token: created.out, out: node.Name},
		{name: "from Windows", token: "\ufeff" + token + "\r\n", out: node.Name},
		{name: "several line ends", token: token + "\n\r\n\n", out: node.Name},
		{name: "two lines", token: token + "\nmore\n", status: exitUsage, errs: "cannot use the token"},
		{name: "a space", token: token + " \n", status: exitUsage, errs: "cannot use the token"},
	} {
		t.Run(test.name, func(t *testing.T) {
			members := []string{"members", "--timeout", "1m"}
			env.with("TENANTRY_TOKEN="+test.token).tenantry("", members...).
				expect(t, test.status, test.out, test.errs)
			env.tenantry("", append(members, "--token", test.token)...).
				expect(t, test.status, test.out, test.errs)
			env.tenantry("", append(members, "--token-file", file(t, "token", test.token))...).
				expect(t, test.status, test.out, test.errs)
		})
	}
	if got := env.with("TENANTRY_TOKEN=\n").tenantry("", "members"); got.status == 0 {
		t.Errorf("the node answers without a token: %s", got.out)
	}
}

func TestLibpqVariablesMayEndWithANewline(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	psql := exec.Command(server.Program("psql"), "-X", "-v", "ON_ERROR_STOP=1",
		server.URL("postgres", "postgres"))
	psql.Stdin = strings.NewReader(`
		create table members (org int, id int, status text, ends_at timestamptz,
			primary key (org, id));
		create role plain superuser login password 'secret';
		create role space superuser login password 'secret ';
		create role newline superuser login password E'secret\n'`)
	out, err := psql.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	config := file(t, "tenantry.yaml", productionFile)

	for _, test := range []struct{ name, login, user, password string }{
		{name: "a newline", user: "plain", password: "secret\n"},
		{name: "several line ends", user: "plain\r\n", password: "secret\r\n\n"},
		{name: "a space stays", user: "space", password: "secret \n"},
		{name: "a newline in the URL stays", login: "newline:secret%0A@"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := nodetest.Command(t, "postgres", "tables", config, "--database", "${OWNER_URL}")
			c.Env = append(c.Environ(),
				fmt.Sprintf("OWNER_URL=postgres://%s127.0.0.1:%d/postgres\n", test.login, server.Port),
				"DATABASE_URL=postgres://node@127.0.0.1/postgres\n",
				"PGUSER="+test.user, "PGPASSWORD="+test.password)
			out, err := c.CombinedOutput()
			if err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
