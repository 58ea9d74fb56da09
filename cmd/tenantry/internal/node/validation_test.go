package node_test

import (
	"context"
	"encoding/base64"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
)

// TestValidConfigurationsStart sets each key to common, extreme, and wrong values. If config.Parse
// accepts a value, a node starts with it.
func TestValidConfigurationsStart(t *testing.T) {
	text := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(text, []byte("text\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	started := 0
	for key := range strictyaml.Keys(config.Default()) {
		if strings.HasPrefix(key.Path, "listen.") {
			continue // no configuration can tell whether a port is free
		}
		values := valuesOf(key, text, server.Listener.Addr().String())
		if testing.Short() {
			values = values[:min(len(values), 2)]
		}
		for _, value := range values {
			cfg, err := config.Options{}.Parse("", nil, []string{
				// The preset has many more kinds, and takes much longer to read.
				config.Variable("kinds.file") + "=../../../../deploy/kinds/grpc-gateway.yaml",
				config.Variable(key.Path) + "=" + value,
			})
			if err != nil {
				continue
			}
			if _, err := netip.ParseAddr(cfg.Advertise.Gossip.Host()); err != nil {
				cfg.Advertise.Gossip = "" // nobody knows the name
			}
			n, err := node.New(cfg, "test", slog.New(slog.DiscardHandler), node.Isolated())
			if err != nil {
				t.Errorf("%s: %.100q: %v", key.Path, value, err)
				continue
			}
			started++
			_ = n.Run(ended)
		}
	}
	if started < 50 {
		t.Errorf("only %d configurations are valid", started)
	}
}

// valuesOf returns values of a key, valid ones and others. They are few, because each costs 10 ms.
func valuesOf(key strictyaml.Key, file, address string) []string {
	if low := key.Tag.Get("min"); low != "" {
		return []string{low, key.Tag.Get("max")}
	}
	if key.Value.Type() == reflect.TypeFor[config.File]() {
		return []string{file, filepath.Dir(file)}
	}
	long := strings.Repeat("x", 60)
	return []string{
		"a b", "é", long, long + long + long, "http://" + address + "/b", address,
		long + "." + long + "." + long + ":1", base64.StdEncoding.EncodeToString(make([]byte, 32)),
	}
}
