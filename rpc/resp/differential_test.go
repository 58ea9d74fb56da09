package resp_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// The commands of TestSameAsRedis. Each KEY becomes a random key. They avoid the intended
// differences from Redis.
var (
	commonCommands = []string{
		"GET KEY", "get KEY", "GET KEY", "MGET KEY KEY KEY", "EXISTS KEY KEY", "STRLEN KEY", "TYPE KEY",
		"MULTI", "MULTI", "EXEC", "EXEC", "EXEC", "WATCH KEY", "WATCH KEY KEY",
	}
	rareCommands = []string{
		"DISCARD", "UNWATCH", "PING", "PING a", "PING a b", "ECHO a", "ECHO", "GET", "GET KEY KEY",
		"MGET", "WATCH", "EXEC a", "MULTI a", "DISCARD a", "UNWATCH a", "DBSIZE a", "FOO a", "SELECT 0",
		"SELECT 99", "SELECT a", "TTL 123:role:never", "PTTL 123:role:never", "SCAN a",
		"SCAN 0 COUNT 0", "SCAN 0 MATCH", "SCAN 0 MATCH 123:config:* COUNT 1000", "AUTH secret",
		"AUTH default secret", "AUTH a b c", "HELLO 4", "HELLO a", "CLIENT", "CLIENT FOO",
		"CLIENT GETNAME", "CLIENT SETNAME me", `CLIENT SETNAME "a b"`, "CLIENT GETREDIR",
		"CLIENT GETREDIR a", "CLIENT NO-EVICT ON", "CLIENT NO-EVICT a", "CLIENT LIST a",
		"CLIENT LIST TYPE pubsub", "CLIENT LIST ID 99999", "CLIENT|ID a", "CLIENT TRACKING a",
	}
	trackingCommands = []string{
		"CLIENT TRACKING ON", "CLIENT TRACKING ON OPTIN", "CLIENT TRACKING ON OPTOUT NOLOOP",
		"CLIENT TRACKING ON PREFIX 123:", "CLIENT TRACKING ON BCAST PREFIX 123:role:a",
		"CLIENT TRACKINGINFO", "CLIENT CACHING YES", "CLIENT CACHING NO", "CLIENT CACHING a",
	}
	comparedKeys = []string{"a1", "a2", "b", "c"}
)

// twins are a node and a real Redis with the same data, and a client of each.
type twins struct {
	*testing.T
	*rand.Rand

	node    *rpctest.Node
	witness *client // of the node's changes
	writer  *client // of Redis
	clients [2]*client
	pushes  [2][]string
	log     []string
}

// TestSameAsRedis sends random pipelines to a node and to Redis while the data changes. It compares
// the replies and the invalidations.
func TestSameAsRedis(t *testing.T) {
	t.Parallel()
	tokens := &callers{tokens: map[string][]string{"secret": {"123"}}}
	node := serve(t, func(c *rpc.Config) { c.Authenticate = tokens.authenticate })
	redis := &harness{address: redistest.Start(t).Addr()}
	tw := &twins{node: node.node, witness: node.dial(t), writer: redis.dial(t)}
	tw.writer.want("CONFIG SET requirepass secret", "+OK")
	node.node.Set("123", "role", "never", cache.Answer{Absent: true, TTL: fresh("").TTL})
	node.node.Activate("123") // so that SCAN finds the lists
	tw.witness.send("HELLO 3 AUTH default secret\r\n")
	_ = tw.witness.reply()
	tw.witness.want("CLIENT TRACKING ON BCAST PREFIX 123:user:", "+OK")
	node.node.Set("123", "user", "mark", fresh("1"))
	for tw.witness.pipeline("GET 123:user:mark") != "1" && !t.Failed() { // the feed has yet to begin
		tw.witness.wantPush("1")
		tw.witness.wantPush(invalidate("123:user:mark"))
	}
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			tw.T, tw.Rand, tw.log = t, rand.New(rand.NewPCG(seed, 0)), nil
			for _, c := range []*client{tw.writer, tw.witness} {
				_ = c.SetDeadline(time.Now().Add(time.Minute)) // all seeds together may take longer
			}
			tw.clients = [2]*client{node.dial(t), redis.dial(t)}
			tw.play(2 + min(int(seed%4), 1))
		})
	}
}

func (tw *twins) play(protocol int) {
	hello := fmt.Sprint("HELLO ", protocol, " AUTH default secret")
	tw.restart("RESET", hello)
	for range 40 {
		switch n := tw.IntN(40); {
		case n == 0:
			tw.restart("RESET", "GET KEY", "MULTI", hello)
		case n == 1:
			tw.restart("DISCARD", "CLIENT TRACKING OFF")
		case n == 2:
			tw.send("DISCARD", "CLIENT REPLY SKIP\r\nGET KEY\r\nGET KEY", "CLIENT REPLY a",
				"CLIENT REPLY OFF\r\nMGET KEY\r\nFOO\r\nMULTI\r\nGET KEY\r\nEXEC\r\nCLIENT REPLY ON")
		case n == 3: // Redis 8 drops this error if it has other replies to send
			tw.send("DISCARD")
			tw.send("AUTH wrong")
		case n < 15:
			tw.change(tw.pick(comparedKeys))
			tw.send("PING") // an invalidation may follow its reply
			if tw.send("PING"); !slices.Equal(tw.pushes[0], tw.pushes[1]) {
				tw.differ(tw.pushes[0], tw.pushes[1])
			}
			tw.pushes = [2][]string{}
		default:
			lists := [][]string{commonCommands, commonCommands, rareCommands, trackingCommands}
			pipeline := make([]string, 1+tw.IntN(6))
			for i := range pipeline {
				pipeline[i] = tw.pick(lists[tw.IntN(protocol+1)]) // RESP2 has no tracking
			}
			tw.send(pipeline...)
		}
	}
}

func (tw *twins) pick(list []string) string { return list[tw.IntN(len(list))] }

// restart sends commands that end the tracking. Redis remembers each tracked key until it changes.
func (tw *twins) restart(commands ...string) {
	tw.send(commands...)
	for _, key := range comparedKeys {
		tw.change(key)
	}
}

// change sets or removes an item. Some values are large, and some are not in the node's memory.
func (tw *twins) change(key string) {
	a := fresh(strings.Repeat(fmt.Sprint(tw.IntN(3)), 1+5000*(tw.IntN(5)/4)))
	a.Source = []cache.Source{cache.SourceMemory, cache.SourceOrigin}[tw.IntN(2)]
	name := "123:role:" + key
	if tw.IntN(4) > 0 {
		tw.writer.want("SET "+name+" "+string(a.Value), "+OK")
	} else {
		a.Value, a.Absent = nil, true
		tw.writer.want(`EVAL "redis.call('set',KEYS[1],1) return redis.call('del',KEYS[1])" 1 `+name,
			":1")
	}
	tw.log = append(tw.log, "# "+name+" changes")
	tw.node.Set("123", "role", key, a)
	tw.node.Announce("123", "role", key)
	tw.node.Announce("123", "user", "mark")
	tw.witness.wantPush(invalidate("123:user:mark")) // so the change has been delivered
}

var (
	keyPlace = regexp.MustCompile("KEY")
	// varying matches what differs between any two servers, or between versions of Redis.
	varying = regexp.MustCompile(`version \S+|id :\d+|modules .*`)
)

// send sends a pipeline whose parts have one reply each, and compares the replies.
func (tw *twins) send(parts ...string) {
	text := keyPlace.ReplaceAllStringFunc(strings.Join(parts, "\r\n"),
		func(string) string { return "123:role:" + tw.pick(comparedKeys) })
	tw.log = append(tw.log, strings.ReplaceAll(text, "\r\n", "; "))
	var replies [2][]string
	for i, c := range tw.clients {
		for c.send(text + "\r\n"); len(replies[i]) < len(parts); {
			if reply := c.reply(); strings.HasPrefix(reply, ">") {
				tw.pushes[i] = append(tw.pushes[i], reply)
			} else {
				replies[i] = append(replies[i], varying.ReplaceAllString(reply, ""))
			}
		}
	}
	if !slices.Equal(replies[0], replies[1]) {
		tw.differ(replies[0], replies[1])
	}
}

func (tw *twins) differ(node, redis []string) {
	tw.pushes = [2][]string{}
	tw.Fatalf("%s\n node: %.200q\nRedis: %.200q", strings.Join(tw.log, "\n"), node, redis)
}
