package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

func TestIgnoredKeysKeepTheirDefaults(t *testing.T) {
	const text = `
cluster: {secret_keys: [CHANGE-ME], tls: {cert: /missing}}
redis: {addresses: ["${REDIS_URL}"], password_file: /missing}
origin: {url: "${TENANTRY_API}"}
`
	o := config.Options{Ignore: []string{"cluster", "redis", "tls", "auth", "origin.url"}}
	environ := []string{"TENANTRY_AUTH_MODE=tokens", "REDIS_HOST=bus", "TENANTRY_API=x"}
	got, err := o.Parse("f", []byte(text), environ)
	if err != nil {
		t.Fatal(err)
	}
	want := config.Default()
	want.Ignored = []string{"cluster", "redis", "auth", "origin.url"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	_, err = o.Parse("f", []byte("cluster: {tls: {crt: a}}"), nil)
	if !strings.Contains(fmt.Sprint(err), "f:1: cluster.tls.crt: unknown key") {
		t.Errorf("a misspelled key: %v", err)
	}
}

func TestEachKeyCanBeIgnored(t *testing.T) {
	for key := range strictyaml.Keys(config.Default()) {
		const invalid = "[[a]]"
		text := strings.ReplaceAll(key.Path, ".", ": {") + ": " + invalid +
			strings.Repeat("}", strings.Count(key.Path, "."))
		o := config.Options{Ignore: []string{key.Path}}
		_, err := o.Parse("f", []byte(text), []string{config.Variable(key.Path) + "=" + invalid})
		if err != nil {
			t.Error(err)
		}
	}
}

func TestDatabaseReplacesURLAndPassword(t *testing.T) {
	const text = `origin: {postgres: {url: "${DATABASE_URL}", password_file: /missing}}`
	o := config.Options{Database: "postgres://me@localhost/test"}
	for _, variable := range []string{
		"", "TENANTRY_ORIGIN_POSTGRES_PASSWORD=a", "TENANTRY_ORIGIN_POSTGRES_URL_FILE=/missing",
	} {
		c, err := o.Parse("f", []byte(text), []string{variable})
		if err != nil {
			t.Fatal(err)
		}
		url, password, err := c.Origin.Database().Source()
		if url != o.Database || password != "" || err != nil {
			t.Errorf("with %q: got %q, %q, %v", variable, url, password, err)
		}
	}
}

func TestOnlyDefaultConnectionsFollowTheServer(t *testing.T) {
	const text = `origin: {postgres: {url: "postgres://me@localhost/test"}}`
	for variable, want := range map[string]int{"": 2, "TENANTRY_ORIGIN_POSTGRES_CONNECTIONS=8": 8} {
		c, err := config.Options{}.Parse("f", []byte(text), []string{variable})
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Origin.Database().Ceiling(20); got != want {
			t.Errorf("with %q: %d of 20 connections, want %d", variable, got, want)
		}
	}
}
