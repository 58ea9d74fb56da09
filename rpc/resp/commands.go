package resp

import (
	"fmt"
	"strings"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

// command is a command as COMMAND INFO describes it.
type command struct {
	// name is in lower case. That of a subcommand is "client|id".
	name string
	// arity is the number of arguments with the name. If it is negative, there may be more.
	arity int
	run   func(c *conn, args [][]byte) error
	// keys are the positions of the first and the last key. The last one counts from the end if it is
	// negative.
	keys  [2]int
	flags flags
	// method counts the reads. Nil: they are not counted.
	method *request.Method
}

// flags say how a command fits between others.
type flags uint8

const (
	single    flags = 1 << iota // reads one entry, so that others can be read at the same time
	open                        // needs no authentication
	immediate                   // runs at once, also after MULTI
)

// newCommands returns all commands by their names in upper case.
func newCommands(m *request.Middleware) map[string]*command {
	all := make(map[string]*command)
	for _, cmd := range readCommands() {
		cmd.method = m.Method("resp/" + strings.ToUpper(cmd.name))
		all[strings.ToUpper(cmd.name)] = &cmd
	}
	for _, cmd := range otherCommands() {
		all[strings.ToUpper(cmd.name)] = &cmd
	}
	return all
}

func readCommands() []command {
	one, many, none := [2]int{1, 1}, [2]int{1, -1}, [2]int{}
	return []command{
		{"get", 2, (*conn).get, one, single, nil},
		{"strlen", 2, (*conn).strlen, one, single, nil},
		{"type", 2, (*conn).typeOf, one, single, nil},
		{"ttl", 2, (*conn).ttl, one, single, nil},
		{"pttl", 2, (*conn).pttl, one, single, nil},
		{"mget", -2, (*conn).mget, many, 0, nil},
		{"exists", -2, (*conn).exists, many, 0, nil},
		{"scan", -2, (*conn).scan, none, 0, nil},
		{"tenantry.get", -2, (*conn).tenantryGet, one, 0, nil},
		{"tenantry.check", -3, (*conn).tenantryCheck, none, 0, nil},
		{"tenantry.authorize", 4, (*conn).tenantryAuthorize, none, 0, nil},
	}
}

func otherCommands() []command {
	many, none := [2]int{1, -1}, [2]int{}
	return []command{
		{"auth", -2, (*conn).auth, none, open, nil},
		{"hello", -1, (*conn).hello, none, open, nil},
		{"ping", -1, (*conn).ping, none, 0, nil},
		{"echo", 2, (*conn).echo, none, 0, nil},
		{"select", 2, (*conn).selectDB, none, 0, nil},
		{"info", -1, (*conn).info, none, 0, nil},
		{"reset", 1, (*conn).resetAll, none, open | immediate, nil},
		{"quit", -1, (*conn).quit, none, open | immediate, nil},
		{"multi", 1, (*conn).multi, none, immediate, nil},
		{"exec", 1, (*conn).exec, none, immediate, nil},
		{"discard", 1, (*conn).discard, none, immediate, nil},
		{"watch", -2, (*conn).watch, many, immediate, nil},
		{"unwatch", 1, (*conn).acknowledge, none, 0, nil},
		{"command", -1, (*conn).commandAll, none, 0, nil},
		{"command|count", 2, (*conn).commandCount, none, 0, nil},
		{"command|docs", -2, (*conn).commandDocs, none, 0, nil},
		{"command|info", -2, (*conn).commandInfo, none, 0, nil},
		{"command|list", -2, (*conn).commandList, none, 0, nil},
		{"client", -2, nil, none, 0, nil},
		{"client|id", 2, (*conn).clientID, none, 0, nil},
		{"client|info", 2, (*conn).clientInfo, none, 0, nil},
		{"client|list", -2, (*conn).clientInfo, none, 0, nil},
		{"client|getname", 2, (*conn).clientGetName, none, 0, nil},
		{"client|setname", 3, (*conn).clientSetName, none, 0, nil},
		{"client|setinfo", 4, (*conn).clientSetInfo, none, 0, nil},
		{"client|no-evict", 3, (*conn).clientSwitch, none, 0, nil},
		{"client|no-touch", 3, (*conn).clientSwitch, none, 0, nil},
		{"client|caching", 3, (*conn).clientCaching, none, 0, nil},
		{"client|tracking", -3, (*conn).clientTracking, none, 0, nil},
		{"client|trackinginfo", 2, (*conn).clientTrackingInfo, none, 0, nil},
	}
}

// writes are the commands of Redis that change data.
const writes = `
APPEND BITFIELD BITOP BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN COPY DECR
DECRBY DEL EXPIRE EXPIREAT FLUSHALL FLUSHDB GEOADD GEORADIUS GEORADIUSBYMEMBER GEOSEARCHSTORE
GETDEL GETEX GETSET HDEL HEXPIRE HEXPIREAT HINCRBY HINCRBYFLOAT HMSET HPERSIST HPEXPIRE
HPEXPIREAT HSET HSETNX INCR INCRBY INCRBYFLOAT LINSERT LMOVE LMPOP LPOP LPUSH LPUSHX LREM LSET
LTRIM MIGRATE MOVE MSET MSETNX PERSIST PEXPIRE PEXPIREAT PFADD PFMERGE PSETEX RENAME RENAMENX
RESTORE RPOP RPOPLPUSH RPUSH RPUSHX SADD SDIFFSTORE SET SETBIT SETEX SETNX SETRANGE SINTERSTORE
SMOVE SORT SPOP SREM SUNIONSTORE SWAPDB UNLINK XACK XADD XAUTOCLAIM XCLAIM XDEL XGROUP
XREADGROUP XSETID XTRIM ZADD ZDIFFSTORE ZINCRBY ZINTERSTORE ZMPOP ZPOPMAX ZPOPMIN ZRANGESTORE
ZREM ZREMRANGEBYLEX ZREMRANGEBYRANK ZREMRANGEBYSCORE ZUNIONSTORE
`

// otherTypes are the commands of Redis that read a value that is not a string.
const otherTypes = `
GEODIST GEOHASH GEOPOS GEOSEARCH HEXISTS HGET HGETALL HKEYS HLEN HMGET HRANDFIELD HSCAN HSTRLEN
HVALS LINDEX LLEN LPOS LRANGE SCARD SDIFF SINTER SISMEMBER SMEMBERS SMISMEMBER SRANDMEMBER SSCAN
SUNION XLEN XPENDING XRANGE XREVRANGE ZCARD ZCOUNT ZDIFF ZINTER ZLEXCOUNT ZMSCORE ZRANDMEMBER
ZRANGE ZRANGEBYLEX ZRANGEBYSCORE ZRANK ZREVRANGE ZREVRANGEBYLEX ZREVRANGEBYSCORE ZREVRANK ZSCAN
ZSCORE ZUNION
`

// newRefusals returns the errors for commands of Redis that can never succeed here, by their names
// in upper case.
func newRefusals() map[string]string {
	all := make(map[string]string)
	for name := range strings.FieldsSeq(writes) {
		all[name] = "ERR " + name +
			" changes data, and Tenantry only reads; change the item at its origin"
	}
	for name := range strings.FieldsSeq(otherTypes) {
		all[name] = "WRONGTYPE Operation against a key holding the wrong kind of value"
	}
	return all
}

// maxNameBytes is more than the length of the longest name of a command.
const maxNameBytes = 32

// find returns the command of a name in any case, or nil. It does not allocate.
func (s *Server) find(container, name []byte) *command {
	var buffer [2*maxNameBytes + 1]byte
	if len(container) > maxNameBytes || len(name) > maxNameBytes {
		return nil
	}
	full := buffer[:0]
	if container != nil {
		full = append(append(full, container...), '|')
	}
	full = append(full, name...)
	for i, b := range full {
		if 'a' <= b && b <= 'z' {
			full[i] = b - ('a' - 'A')
		}
	}
	return s.commands[string(full)]
}

// resolve returns the command that the arguments call. Without one, it returns the error of Redis.
func (s *Server) resolve(args [][]byte) (cmd *command, problem string) {
	cmd = s.find(nil, args[0])
	if cmd == nil {
		return nil, s.unknown(args)
	}
	if len(args) > 1 && (cmd.name == "client" || cmd.name == "command") {
		if cmd = s.find(args[0], args[1]); cmd == nil {
			return nil, fmt.Sprintf("ERR unknown subcommand '%.128s'. Try %s HELP.", args[1],
				strings.ToUpper(string(args[0])))
		}
	}
	if n := len(args); cmd.arity >= 0 && n != cmd.arity || n < -cmd.arity {
		return nil, "ERR wrong number of arguments for '" + cmd.name + "' command"
	}
	return cmd, ""
}

// execute answers a command, or queues it after MULTI. An error ends the connection.
func (c *conn) execute(args [][]byte) (err error) {
	cmd, problem := c.resolve(args)
	switch {
	case problem != "":
		c.refuse(problem)
	case cmd.flags&open == 0 && !c.isKnown():
		c.refuseUnknown()
	case cmd.flags&immediate == 0 && c.queue != nil:
		c.enqueue(args)
	default:
		err = c.call(cmd, args)
		if c.queue == nil && !c.executing && cmd.name != "client|caching" {
			c.tracking.caching = 0
		}
	}
	if err == nil && (len(c.buffer) >= flushBytes || len(c.reads.reserved) > 0 && !c.executing) {
		err = c.flush()
	}
	return err
}

// call runs a command, and counts it if it reads.
func (c *conn) call(cmd *command, args [][]byte) error {
	c.code = 0
	err := cmd.run(c, args)
	if cmd.method != nil {
		now := time.Now()
		cmd.method.Count(c.code, now.Sub(c.lap))
		c.lap = now
	}
	return err
}

// refuse replies with an error to a command that does not run. It spoils a transaction.
func (c *conn) refuse(text string) {
	c.spoiled = c.queue != nil
	c.failure(text)
}

// refuseUnknown refuses a command because the client must authenticate first, or cannot do so yet.
func (c *conn) refuseUnknown() {
	c.spoiled = c.queue != nil
	c.fail(c.identify(""))
}

// unknown returns the error for a command that does not exist here.
func (s *Server) unknown(args [][]byte) string {
	if text := s.refusals[strings.ToUpper(string(args[0]))]; text != "" {
		return text
	}
	var b strings.Builder
	fmt.Fprintf(&b, "ERR unknown command '%.128s', with args beginning with: ", args[0])
	for _, arg := range args[1:] {
		if b.Len() > 256 {
			break
		}
		fmt.Fprintf(&b, "'%.128s' ", arg)
	}
	return b.String()
}

// Bounds of the commands between MULTI and EXEC. For an MGET of 1,000 keys, a near cache may send
// 1,001.
const (
	maxQueued      = 2000
	maxQueuedBytes = 1 << 20
	argumentBytes  = 24 // of memory, besides its text
)

// transaction is the commands after MULTI.
type transaction struct {
	queue   [][][]byte // nil: there was no MULTI
	size    int        // counts toward maxLargeBytes
	spoiled bool       // a command was refused
	// executing is set while EXEC runs them.
	executing bool
	// replyAt is where the reply of EXEC begins in the buffer, or -1 if its beginning has been sent.
	replyAt int
}

func (c *conn) multi([][]byte) error {
	if c.queue != nil {
		c.failure("ERR MULTI calls can not be nested")
		return nil
	}
	c.queue = [][][]byte{}
	c.ok()
	return nil
}

// enqueue copies a command, because its bytes will be overwritten.
func (c *conn) enqueue(args [][]byte) {
	size := 0
	for _, arg := range args {
		size += len(arg)
	}
	memory := size + len(args)*argumentBytes
	if len(c.queue) == maxQueued || c.size+memory > maxQueuedBytes {
		c.refuse(fmt.Sprintf("ERR limit exceeded: %d commands or %d bytes after MULTI", maxQueued,
			maxQueuedBytes))
		return
	}
	if !c.buffers.large.reserve(memory, c.size+memory) {
		c.socket.Report(LimitCommands)
		c.refuse("TRYAGAIN limit exceeded: bytes of all transactions; retry in 1s")
		return
	}
	c.size += memory
	text, copied := make([]byte, 0, size), make([][]byte, len(args))
	for i, arg := range args {
		text = append(text, arg...)
		copied[i] = text[len(text)-len(arg):]
	}
	c.queue = append(c.queue, copied)
	c.simple("QUEUED")
}

func (c *conn) exec([][]byte) error {
	t := c.transaction
	c.queue = nil // so that the commands run
	defer c.endTransaction()
	switch {
	case t.queue == nil:
		c.failure("ERR EXEC without MULTI")
	case t.spoiled:
		c.failure("EXECABORT Transaction discarded because of previous errors.")
	default:
		c.executing, c.replyAt = true, len(c.buffer)
		c.array(len(t.queue))
		for i, args := range t.queue {
			c.reads.queued = t.queue[i+1:]
			if err := c.execute(args); err != nil {
				return err
			}
		}
		c.reads.queued = nil
	}
	return nil
}

func (c *conn) discard([][]byte) error {
	if c.queue == nil {
		c.failure("ERR DISCARD without MULTI")
		return nil
	}
	c.endTransaction()
	c.ok()
	return nil
}

func (c *conn) endTransaction() {
	c.buffers.large.add(-c.size)
	c.transaction = transaction{}
}

// watch has no effect, because nothing that follows it can write.
func (c *conn) watch([][]byte) error {
	if c.queue != nil {
		c.failure("ERR WATCH inside MULTI is not allowed")
		return nil
	}
	c.ok()
	return nil
}

func (c *conn) acknowledge([][]byte) error {
	c.ok()
	return nil
}
