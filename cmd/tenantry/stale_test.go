package main

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

func TestCommandsFailForAStaleYes(t *testing.T) {
	n := rpctest.NewNode(t)
	for _, entry := range [][3]string{
		{"user-status", "ann", `{"status":"active","roles":["rep"]}`},
		{"role", "rep", `{"permissions":["*"]}`},
		{"credit-config", "op", `{"cost":1}`},
		{"credit-balance", "ann", `{"availableCredits":1}`},
	} {
		n.Set("t", entry[0], entry[1],
			cache.Answer{Value: []byte(entry[2]), State: cache.Stale, Age: 8 * time.Second})
	}
	server := httptest.NewServer(rpc.NewHandler(handlertest.Config(n, "n1")))
	defer server.Close()
	for _, command := range []string{"authorize t op", "authorize t op op", "check t op"} {
		args := append(strings.Fields(command), "--user", "ann", "--server", server.URL)
		tenantry("", args...).expect(t, 3, "", "stale")
		tenantry("", append(args, "--accept-stale", "1m")...).expect(t, 0, "yes", "stale")
	}
}
