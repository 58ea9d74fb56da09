package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// shown returns all that a user sees of a configuration: its problems, or its notes and values.
func shown(t *testing.T, text string, environ ...string) string {
	t.Helper()
	c, err := config.Options{}.Parse("f", []byte(text), environ)
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	fmt.Fprintln(&b, c.Slips, c.Redis.Warnings())
	if err := config.Show(&b, c); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

const (
	databaseFromV = "origin:\n  postgres:\n    url: ${V}"
	redisFromV    = `redis: {addresses: ["${V}"]}`
	originFromV   = `origin: {url: "${V}"}`
)

func TestPlaceholders(t *testing.T) {
	for _, tt := range []struct{ text, variable, want string }{
		{databaseFromV, "V=postgres://a@db/app\r\n", "url: postgres://a@db/app\n"},
		{databaseFromV, "V=postgres://a:hunter2@db/app", "url: '******'"},
		{databaseFromV, "V=mysql://a:hunter2@db/app", "V: origin.postgres.url: is not the URL"},
		{databaseFromV, "V=${V}", "V: origin.postgres.url: is not the URL"},
		{databaseFromV, "", "f:3: origin.postgres.url: needs the variable V,"},
		{databaseFromV, "V= ", "needs the variable V,"},
		{databaseFromV, "TENANTRY_ORIGIN_POSTGRES_URL=postgres://b@db/app", "postgres://b@db/app"},
		{redisFromV, "V=rediss://default:hunter2@bus:6380", "rediss://******@bus:6380"},
		{redisFromV, "V=redis://:hunter2,a@bus", "redis://******@bus"},
		{redisFromV, "V=http://:hunter2@bus", "V: redis.addresses[0]: invalid Redis URL"},
		{redisFromV, "REDIS_PORT=1", "f:1: redis.addresses: needs the variable V,"},
		{`redis: {addresses: "${V}"}`, "V=bus:1", "['bus:1']"},
		{`redis: {addresses: ["a:1", "${V}"]}`, "V=bus:1", "['a:1', 'bus:1']"},
		{redisFromV, "V=a:1, b:2", "['a:1', 'b:2']"},
		{redisFromV, "V=redis://:hunter2@a,redis://:hunter2@b", "@a', 'redis://******@b']"},
		{redisFromV, "V=redis://default:hunter2@bus:1?family=0", "redis://******@bus:1"},
		{redisFromV, "V=rediss://:hunter2@bus?ssl_cert_reqs=required", "rediss://******@bus"},
		{redisFromV, "V=rediss://:hunter2@bus?ssl_cert_reqs=none", "have no effect"},
		{`redis: {addresses: [${V}]}`, "V=bus:1", `f:1: has ${NAME} within brackets`},
		{"origin:\n  postgres: {url: ${V}}", "", `f:2: has ${NAME} within brackets`},
		{originFromV, "V=https://api", "url: https://api"},
		{originFromV, "V=https://a:hunter2@api", "V: origin.url: contains a user or password"},
		{originFromV, "", "f:1: origin.url: needs the variable V,"},
		{`origin: {url: "${TENANTRY_API}"}`, "TENANTRY_API=https://api", "url: https://api"},
		{`origin: {url: $V}`, "V=https://api", "is not ${NAME} alone"},
		{`origin: {url: "${V}/v1"}`, "V=https://api", "is not ${NAME} alone"},
		{`origin: {url: "${V:-hunter2}"}`, "", "is not ${NAME} alone"},
		{`redis: {password: "${hunter2}"}`, "", "set TENANTRY_REDIS_PASSWORD instead"},
	} {
		got := shown(t, tt.text, tt.variable)
		if !strings.Contains(got, tt.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s with %q:\n%s\nwant %q, and no password", tt.text, tt.variable, got, tt.want)
		}
	}
}

func TestUnusedRedisURLGetsANote(t *testing.T) {
	for _, tt := range []struct {
		text, variable string
		hasNote        bool
	}{
		{"", "", true},
		{"redis: {namespace: app}", "REDIS_PORT=6380", true},
		{"redis: {addresses: ['127.0.0.1:6379']}", "", false},
		{"redis: {addresses: ['${REDIS_URL}']}", "", false},
		{"", "REDIS_HOST=bus", false},
		{"", "TENANTRY_REDIS_ADDRESSES=bus:1", false},
	} {
		got := shown(t, tt.text, tt.variable, "REDIS_URL=redis://:hunter2@bus")
		hasNote := strings.Contains(got, `write redis: {addresses: ["${REDIS_URL}"]}`)
		if hasNote != tt.hasNote || strings.Contains(got, "hunter2") {
			t.Errorf("%+v:\n%s", tt, got)
		}
	}
}

// FuzzPlaceholders checks that no password shows, even one with unencoded special characters.
func FuzzPlaceholders(f *testing.F) {
	for _, text := range []string{"@", "/", "?", "#", ",", "%", " ", ":", "?a=", "\n", "[", "://"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "hunter2") {
			return // the text may be a host
		}
		for file, scheme := range map[string]string{
			databaseFromV: "postgres", redisFromV: "rediss", originFromV: "https",
		} {
			got := shown(t, file, "V="+scheme+"://user:hunter2"+text+"@host:1/0")
			if strings.Contains(got, "hunter2") {
				t.Error(got)
			}
		}
	})
}

func TestDatabaseFlagFromVariable(t *testing.T) {
	const url = "postgres://owner:hunter2@db/app"
	for _, tt := range []struct{ flag, variable, wantError string }{
		{"${V}", "V=" + url + "\n", ""},
		{"${TENANTRY_OWNER}", "TENANTRY_OWNER=" + url, ""},
		{"${TENANTRY_ORIGIN_POSTGRES_URL}", "TENANTRY_ORIGIN_POSTGRES_URL=" + url, ""},
		{"${V}", "", "--database: origin.postgres.url: needs the variable V,"},
		{"${V}", "V= ", "--database: origin.postgres.url: needs the variable V,"},
		{"${V}", "V=mysql://a:hunter2@db", "--database ${V}: origin.postgres.url: is not the URL"},
		{"$V", "V=" + url, "is not ${NAME} alone"},
		{"${V}?sslmode=require", "V=" + url, "is not ${NAME} alone"},
		{"${V:-hunter2}", "", "is not ${NAME} alone"},
	} {
		const file = "origin: {postgres: {url: 'postgres://production/app'}}"
		c, err := config.Options{Database: tt.flag}.Parse("f", []byte(file), []string{tt.variable})
		if tt.wantError == "" {
			if err != nil || string(c.Origin.Postgres.URL) != url {
				t.Errorf("%+v: got %v, or another URL", tt, err)
			}
			continue
		}
		got := fmt.Sprint(err)
		if !strings.Contains(got, tt.wantError) || strings.Contains(got, "hunter2") {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}
