package node_test

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

func withRESP(cfg *config.Config) { cfg.Listen.RESP = "127.0.0.1:0" }

const roleKey = "123:role:sales-manager"

func (s *stack) goRedis(change func(*redis.Options)) *redis.Client {
	// After a timeout, the client would repeat commands that tests count.
	o := &redis.Options{Addr: s.node.RESP(), DialTimeout: time.Minute, ReadTimeout: time.Minute}
	if change != nil {
		change(o)
	}
	c := redis.NewClient(o)
	s.Cleanup(func() { _ = c.Close() })
	return c
}

// An event with only a key does not say whether its item still exists.
func TestListingsLeaveOutADeletedUser(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withRESP)
	s.activate("123")
	r, c := s.goRedis(nil), newClient(t, "http://"+s.node.RPC())
	scan := func() []string {
		ctx := t.Context()
		return slices.Collect(r.Scan(ctx, 0, "123:user-status:*", 2).Iterator().Vals(ctx))
	}
	before := scan()
	if !slices.Contains(before, "123:user-status:user-1") {
		t.Fatalf("SCAN: %q", before)
	}
	s.origin.replace(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"error":"not found"}`)
	})
	s.publishEvent("crm:123:users", `{"data":{"userId":"user-1"}}`)
	s.until("SCAN leaves out the user", func() bool { return len(scan()) == len(before)-1 })
	var keys []string
	for key, err := range c.Keys(t.Context(), "123", "user-status") {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, key)
	}
	if len(keys) != len(before)-1 || slices.Contains(keys, "user-1") {
		t.Errorf("ListKeys: %q", keys)
	}
}

func TestGoRedis(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withRESP)
	s.activate("123")
	role := s.get("/v1/tenants/123/entries/role/sales-manager", "").body
	for _, protocol := range []int{2, 3} {
		c := s.goRedis(func(o *redis.Options) { o.Protocol = protocol })
		ctx := t.Context()
		if got, err := c.Get(ctx, roleKey).Result(); got != role || err != nil {
			t.Errorf("GET: %s, %v, want %s", got, err, role)
		}
		if err := c.Get(ctx, "123:role:none").Err(); !errors.Is(err, redis.Nil) {
			t.Errorf("GET of an absent item: %v", err)
		}
		if got, err := c.MGet(ctx, roleKey, "123:role:none").Result(); err != nil || got[0] != role ||
			got[1] != nil {
			t.Errorf("MGET: %v, %v", got, err)
		}
		if ttl, err := c.PTTL(ctx, roleKey).Result(); err != nil || ttl <= 0 {
			t.Errorf("PTTL: %v, %v", ttl, err)
		}
		var inPipeline, inTransaction *redis.StringCmd
		_, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
			p.Ping(ctx)
			inPipeline = p.Get(ctx, roleKey)
			return nil
		})
		_, txErr := c.TxPipelined(ctx, func(p redis.Pipeliner) error {
			p.PTTL(ctx, roleKey)
			inTransaction = p.Get(ctx, roleKey)
			return nil
		})
		if err := errors.Join(err, txErr); err != nil || inPipeline.Val() != role ||
			inTransaction.Val() != role {
			t.Errorf("a pipeline and a transaction: %s, %s, %v", inPipeline.Val(), inTransaction.Val(),
				err)
		}
		var keys []string
		for key := range c.Scan(ctx, 0, "123:role:*", 2).Iterator().Vals(ctx) {
			keys = append(keys, key)
		}
		if !slices.Contains(keys, roleKey) || len(keys) < 3 {
			t.Errorf("SCAN: %q", keys)
		}
		err = c.Set(ctx, roleKey, "x", 0).Err()
		if err == nil || !strings.Contains(err.Error(), "origin") {
			t.Errorf("SET: %v", err)
		}
	}
	if got := s.metric(`tenantry_requests_total{code="ok",method="resp/GET"}`); got != "8" {
		t.Errorf("%s GETs are counted, want 8", got)
	}
}

func TestRueidis(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withRESP)
	c, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{s.node.RESP()}, DisableCache: true, ClientName: "test",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, r := range c.DoMulti(t.Context(), c.B().Get().Key(roleKey).Build(),
		c.B().Arbitrary("TENANTRY.GET").Keys(roleKey).Build()) {
		if text := r.String(); r.Error() != nil || !strings.Contains(text, "permissions") {
			t.Errorf("%s, %v", text, r.Error())
		}
	}
}

// With tls.cert, the port speaks only TLS. A token is the password, and a certificate counts as the
// token of its name.
func TestRESPWithTLSAndTokens(t *testing.T) {
	token, entry := tokensEntry("crm", `tenants: ["123"]`)
	folder := writeFiles(t, map[string]string{"tokens.yaml": "tokens:\n" + entry})
	s := newEncryptedStack(t, func(s *encryptedStack) {
		withRESP(s.cfg)
		s.encryptClients()
		s.cfg.TLS.ClientCA = config.File(s.clients.File)
		s.cfg.Auth = config.Auth{Mode: "tokens", TokensFile: config.File(folder + "/tokens.yaml")}
	})
	get := func(password string, shown tlstest.Pair) string {
		c := s.goRedis(func(o *redis.Options) {
			o.TLSConfig, o.Password = s.as(s.clients, "127.0.0.1", shown), password
		})
		text, err := c.Get(t.Context(), roleKey).Result()
		return fmt.Sprint(text, err)
	}
	for _, test := range []struct {
		password string
		shown    tlstest.Pair
		want     string
	}{
		{token, tlstest.Pair{}, "permissions"},
		{"", s.clients.Issue("crm"), "permissions"},
		{"", tlstest.Pair{}, "NOAUTH"},
		{"", s.clients.Issue("other"), "NOAUTH"},
		{"wrong", tlstest.Pair{}, "WRONGPASS"},
	} {
		if got := get(test.password, test.shown); !strings.Contains(got, test.want) {
			t.Errorf("password %q: %s, want %s", test.password, got, test.want)
		}
	}

	plain, err := net.Dial("tcp", s.node.RESP())
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	fmt.Fprint(plain, "PING\r\n")
	if got, _ := bufio.NewReader(plain).ReadString('\n'); got != "-ERR this port needs TLS\r\n" {
		t.Errorf("plaintext: %q", got)
	}
	anonymous := s.as(s.cluster, "127.0.0.1", tlstest.Pair{})
	if _, err := tls.Dial("tcp", s.node.RESP(), anonymous); err == nil {
		t.Error("the certificate is of another authority")
	}
}

// A near cache drops an entry that the node evicts.
func TestEvictionInvalidates(t *testing.T) {
	var cfg config.Config
	s := newStack(t, redistest.Start(t), patient, func(c *config.Config) {
		withRESP(c)
		cfg = *c
	})
	s.activate("123")
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.node.RESP()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	isHit := func() bool {
		return c.DoCache(t.Context(), c.B().Get().Key(roleKey).Cache(), time.Hour).IsCacheHit()
	}
	s.until("the near cache has the role", isHit)
	cfg.Limits.TenantBytes = 1
	if err := s.node.Reload(&cfg); err != nil {
		t.Fatal(err)
	}
	s.until("the near cache drops the role", func() bool { return !isHit() })
}
