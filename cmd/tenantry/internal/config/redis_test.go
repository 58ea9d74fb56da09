package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func TestRedisURLIsNeverShown(t *testing.T) {
	c, err := config.Options{}.Parse("f",
		[]byte(`redis: {addresses: ["rediss://app:hunter2,%2F@bus/0", b:1]}`),
		[]string{"REDIS_PORT=6380"})
	if err != nil {
		t.Fatal(err)
	}
	bus, err := c.Redis.Bus()
	got := fmt.Sprintln(bus.Addresses, bus.Username, bus.Password, c.Redis.TLS.Enabled, err)
	if want := "[bus:6380 b:6380] app hunter2,/ true <nil>\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	var shown strings.Builder
	fmt.Fprintf(&shown, "%v %+v %#v", config.Show(&shown, c), c, c)
	for _, address := range []string{
		"redis://app:hunter2/x@bus", "redis://app:1#hunter2@bus", "app:hunter2@bus:6379",
		"redis://:hunter2@",
		"http://:hunter2@bus", "redis://bus?password=hunter2", "bus:6380,password=hunter2",
		"redis://:hunter2@bus:0", "redis://:hunter2@bus:99999", "redis://app:hunter2",
	} {
		_, err := config.Options{}.Parse("f",
			fmt.Appendf(nil, "redis: {addresses: [%q]}", address), nil)
		if fmt.Fprintln(&shown, err); err == nil {
			t.Errorf("accepted %s", address)
		}
	}
	if strings.Contains(shown.String(), "hunter2") {
		t.Errorf("the password is in:\n%s", &shown)
	}
}

func TestRedisSection(t *testing.T) {
	for text, want := range map[string]string{
		`mode: cluster, sharded: true`:                 "16 connections []",
		`mode: cluster, sharded: true, connections: 2`: "2 connections []",
		`namespace: "prod:crm"`:                        "2 connections []",
		`addresses: ["a:1", "b:1"]`:                    "2 connections [redis.addresses has 2 servers",
		`addresses: ["redis://:x@a"], password: y`:     "2 connections [the password in redis.addresses",
		`addresses: ["redis://a", "rediss://b"]`:       "the URLs differ",
		`namespace: "crm:"`:                            "not a valid name",
		`namespace: "{crm}"`:                           "not a valid name",
		`sharded: true`:                                "set redis.mode to cluster",
		`mode: sentinel`:                               "redis.master_name: is empty",
		`sentinel_password: x`:                         "set redis.mode to sentinel",
	} {
		c, err := config.Options{}.Parse("f", []byte("redis: {"+text+"}"), nil)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.Redis.Connections, " connections ", c.Redis.Warnings())
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestRedisDatabase(t *testing.T) {
	for _, test := range []struct{ section, variable, want string }{
		{`addresses: ["redis://a/3"]`, "", "note: redis.addresses selects database 3"},
		{`addresses: ["redis://a/0"]`, "", "note: redis.addresses selects database 0"},
		{`addresses: ["valkeys://u:p@[::1]:1/12/"]`, "", "note: redis.addresses selects database 12"},
		{`mode: cluster, addresses: ["a:1", "redis://b/3"]`, "", "note: redis.addresses selects"},
		{`addresses: ["redis://a/3"]`, "REDIS_HOST=b", "note: redis.addresses selects database 3"},
		{``, "TENANTRY_REDIS_ADDRESSES=redis://a/3", "note: redis.addresses selects database 3"},
		{``, "REDIS_DB=3", "note: REDIS_DB selects"},
		{``, "REDIS_DATABASE_INDEX=3", "note: REDIS_DATABASE_INDEX selects"},
		{`addresses: ["redis://a?db=3"]`, "", "error: "},
		{`addresses: ["redis://a?timeout=1s&database=3&x=y"]`, "", "error: "},
		{`addresses: ["a:6379/3"]`, "", "error: "},
		{`addresses: ["a:6379,defaultDatabase=3"]`, "", "error: "},
		{`db: 3`, "", "error: "},
		{`database: 3`, "", "error: "},
		{``, "TENANTRY_REDIS_DB=3", "error: "},
		{`addresses: ["redis://a/"]`, "REDIS_DB=", ""},
		{`addresses: ["redis://u:x,db=3,y@a"]`, "", ""},
	} {
		c, err := config.Options{}.Parse("f",
			[]byte("redis: {"+test.section+"}"), []string{test.variable})
		got := ""
		if err != nil {
			got = "error: " + err.Error()
		} else if notes := c.Redis.Warnings(); len(notes) > 0 {
			got = "note: " + strings.Join(notes, "\n")
		}
		explains := strings.Contains(got, "pub/sub ignores the number") &&
			strings.Contains(got, "redis.namespace")
		if !strings.HasPrefix(got, test.want) || explains != (test.want != "") ||
			explains != (got != "") {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}

func TestRedisPasswordWithStraySpaceGetsANote(t *testing.T) {
	got := shown(t, "", "REDIS_PASSWORD=hunter2 ")
	if !strings.Contains(got, "redis.password ends with a space") || strings.Contains(got, "hunter2") {
		t.Error(got)
	}
}
