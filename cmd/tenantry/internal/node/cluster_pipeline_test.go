package node

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func withRedisPort(cfg *config.Config) {
	cfg.Listen.RESP = config.Address(strings.Replace(string(cfg.Listen.RPC), ":7070", ":7379", 1))
}

// redisConn is a connection to the Redis port of a simulated node.
type redisConn struct {
	net.Conn

	in *bufio.Reader
}

func (c *testCluster) dialRedis(n *testNode) redisConn {
	conn, err := c.outside.dial(c.Context(), "tcp", n.RESP())
	if err != nil {
		c.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(time.Minute))
	return redisConn{conn, bufio.NewReader(conn)}
}

// verdicts returns can_afford of the next replies as 0 or 1, or else the first error.
func (r redisConn) verdicts(count int) string {
	var all []byte
	for previous := ""; len(all) < count; {
		line, err := r.in.ReadString('\n')
		if err != nil || line[0] == '-' {
			return fmt.Sprint(line, err)
		}
		if previous == "can_afford\r\n" {
			all = append(all, line[1])
		}
		previous = line
	}
	return string(all)
}

func TestPipelineSharesProofs(t *testing.T) {
	const (
		yes     = "TENANTRY.CHECK t a a\n"
		current = "TENANTRY.CHECK t a a CURRENT\n"
		no      = "TENANTRY.CHECK t a a QUANTITY 9\n"
		get     = "GET t:credit-balance:a\n"
	)
	withPayer(t, 3, func(c *testCluster) {
		c.readAll("warming", c.serving(), []string{"u"}, "credit-config", "credit-balance")
		c.awaitSecondReads()
		for name, test := range map[string]struct{ commands, want string }{
			"current and plain": {current + yes, "11"},
			"noes and GETs":     {get + no, "0"},
			"reads":             {"TENANTRY.GET t:credit-balance:a CURRENT\n" + yes, "1"},
			"two tenants":       {current + yes + "TENANTRY.CHECK u a a CURRENT\n", "111"},
			"transactions":      {"MULTI\n" + current + get + no + "EXEC\n", "10"},
			"barriers":          {"MGET t:credit-balance:a\nPING\n" + current, "1"},
			"several buffers":   {"ECHO " + strings.Repeat("x", 900) + "\n" + get + current, "1"},
		} {
			for _, n := range c.serving() {
				conn := c.dialRedis(n)
				before := c.bus.pings.Load()
				go io.WriteString(conn, strings.Repeat(test.commands, 40))
				want := strings.Repeat(test.want, 40)
				got := conn.verdicts(len(want))
				// Heartbeats count too. An owner takes a forwarded command to be a tenth younger.
				if proofs := c.bus.pings.Load() - before; got != want || proofs > 15 {
					c.Errorf("%s at %s: got %s after %d proofs", name, n.name, got, proofs)
				}
				conn.Close()
			}
		}
	}, confirmingNoes, withRedisPort)
}

// Each payment precedes only the last bytes of its command. The first bytes arrive with the command
// before it, whose proof may have begun or ended since.
func TestCommandTakesNoEarlierProof(t *testing.T) {
	withPayer(t, 3, func(c *testCluster) {
		const payments = 24
		random := c.random("client")
		for _, n := range c.serving() {
			conn := c.dialRedis(n)
			parts := make(chan string, payments+1)
			go func() {
				for part := range parts {
					io.WriteString(conn, part)
				}
			}()
			verdicts := make(chan string)
			go func() { verdicts <- conn.verdicts(payments) }()

			rest := ""
			for range payments {
				format := []string{"%s\n", "%s CURRENT\n", "MULTI\n%s CURRENT\nEXEC\n"}[random.IntN(3)]
				command := fmt.Sprintf(format, fmt.Sprint("TENANTRY.CHECK t a a QUANTITY ", c.pay()+1))
				cut := random.IntN(len(command))
				parts <- rest + command[:cut]
				rest = command[cut:]
				time.Sleep(time.Duration(random.IntN(200)) * time.Millisecond)
			}
			c.pay()
			parts <- rest
			close(parts)
			if got := <-verdicts; got != strings.Repeat("1", payments) {
				c.Errorf("%s: got %s", n.name, got)
			}
			conn.Close()
		}
	}, confirmingNoes, withRedisPort)
}
