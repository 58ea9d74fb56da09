package config_test

import (
	"encoding/base64"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func TestVariablesMayEndWithANewline(t *testing.T) {
	first := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("a", 32)))
	second := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("b", 32)))
	const sentinels = "redis: {mode: sentinel, master_name: main}"
	const database = `origin: {postgres: {url: "postgres://node@db/app"}}`
	for _, test := range []struct{ name, value, file string }{
		{name: "TENANTRY_CLUSTER_SECRET_KEYS", value: first},
		{name: "TENANTRY_CLUSTER_SECRET_KEYS", value: first + "," + second},
		{name: "TENANTRY_CLUSTER_SECRET_KEYS", value: "[" + first + ", " + second + "]"},
		{name: "TENANTRY_CLUSTER_PEER_SECRET", value: first},
		{name: "TENANTRY_CLUSTER_LABEL", value: "production"},
		{name: "TENANTRY_REDIS_ADDRESSES", value: "rediss://node:secret@redis:6380"},
		{name: "TENANTRY_REDIS_USERNAME", value: "node"},
		{name: "TENANTRY_REDIS_PASSWORD", value: "secret"},
		{name: "TENANTRY_REDIS_SENTINEL_USERNAME", value: "node", file: sentinels},
		{name: "TENANTRY_REDIS_SENTINEL_PASSWORD", value: "secret", file: sentinels},
		{name: "TENANTRY_ORIGIN_URL", value: "https://origin"},
		{name: "TENANTRY_ORIGIN_TOKEN", value: "secret"},
		{name: "TENANTRY_ORIGIN_HEADERS", value: "{X-Key: secret}"},
		{name: "TENANTRY_ORIGIN_POSTGRES_URL", value: "postgres://node:secret@db/app"},
		{name: "TENANTRY_ORIGIN_POSTGRES_PASSWORD", value: "secret", file: database},
		{name: "TENANTRY_LISTEN_RPC", value: "127.0.0.1:8080"},
		{name: "REDIS_HOST", value: "redis"},
		{name: "REDIS_PORT", value: "6380"},
		{name: "REDIS_USERNAME", value: "node"},
		{name: "REDIS_PASSWORD", value: "secret"},
		{name: "BUS", value: "redis://:secret@redis:6379", file: `redis: {addresses: ["${BUS}"]}`},
		{name: "DB", value: "postgres://node@db/app", file: `origin: {postgres: {url: "${DB}"}}`},
	} {
		t.Run(test.name, func(t *testing.T) {
			want := parse(t, test.file, test.name+"="+test.value)
			for _, value := range []string{
				test.value + "\n", "\ufeff" + test.value + "\r\n", test.value + "\n\r\n\n",
			} {
				got := parse(t, test.file, test.name+"="+value)
				if !reflect.DeepEqual(want, got) {
					t.Errorf("%q gives another configuration than %q", value, test.value)
				}
			}
		})
	}
}

func TestPasswordInAVariableKeepsItsSpaces(t *testing.T) {
	c := parse(t, "", "TENANTRY_REDIS_PASSWORD= secret \n")
	if got := c.Redis.Password.Reveal(); got != " secret " {
		t.Errorf("the password is %q", got)
	}
}

func TestNewlineAloneTurnsNothingOff(t *testing.T) {
	_, err := config.Options{}.Parse("c.yaml", nil, []string{"TENANTRY_TLS_CLIENT_CA=\n"})
	if err == nil {
		t.Error("a newline counts as no file")
	}
}

func TestQueryInAVariableKeepsItsLastNewline(t *testing.T) {
	const file = `origin: {postgres: {url: "postgres://node@db/app"}}`
	const query = "select org as tenant, id as key, status from members"
	const block = "user-status:\n  postgres:\n    query: |\n      " + query + "\n"
	c := parse(t, file, "TENANTRY_KINDS_OVERRIDES="+block)
	shown, err := yaml.Marshal(c.Kinds.Overrides)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(shown), "query: |\n") { // without the newline, it is "|-"
		t.Errorf("the overrides are:\n%s", shown)
	}
}
