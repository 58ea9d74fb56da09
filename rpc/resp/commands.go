package resp

import (
	"bytes"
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
	flags flags
	// A query has parse and reply. Other commands have run.
	parse func(*query, [][]byte) error
	reply func(*replies, *read)
	run   handler
	// method counts the reads. Nil: they are not counted.
	method *request.Method
}

// handler answers a command. It either replies, or returns the error that is the reply.
type handler func(c *conn, args [][]byte) error

type flags uint8

const (
	open       flags = 1 << iota // needs no authentication
	immediate                    // runs at once, also after MULTI
	barrier                      // no read of a later command may begin before it
	oneKey                       // the first argument is a key
	allKeys                      // all arguments are keys
	sendsValue                   // the reply of the query contains the value
	saysOK                       // the handler leaves the reply OK to its caller
	showsState                   // the reply of the query shows if a value is not fresh
)

func (cmd *command) keysOf(args [][]byte) [][]byte {
	switch {
	case cmd.flags&oneKey != 0:
		return args[1:2]
	case cmd.flags&allKeys != 0:
		return args[1:]
	}
	return nil
}

// commandTable has all commands by their names in upper case.
type commandTable map[string]*command

func (t commandTable) add(name string, arity int, f flags, run handler) *command {
	cmd := &command{name: name, arity: arity, flags: f, run: run}
	t[strings.ToUpper(name)] = cmd
	return cmd
}

// on turns the methods of one part of a connection into handlers.
func on[T any](part func(*conn) T) func(func(T, [][]byte) error) handler {
	return func(method func(T, [][]byte) error) handler {
		return func(c *conn, args [][]byte) error { return method(part(c), args) }
	}
}

func newCommands(m *request.Middleware) commandTable {
	t := make(commandTable)
	ask := func(name string, arity int, f flags, parse func(*query, [][]byte) error,
		reply func(*replies, *read)) {
		cmd := t.add(name, arity, f, nil)
		cmd.parse, cmd.reply = parse, reply
	}
	ask("get", 2, oneKey|sendsValue, (*query).parseEntry, replyValue)
	ask("strlen", 2, oneKey, (*query).parseEntry, replyLength)
	ask("type", 2, oneKey, (*query).parseEntry, replyType)
	ask("ttl", 2, oneKey|showsState, (*query).parseEntry, replyTTL(time.Second))
	ask("pttl", 2, oneKey|showsState, (*query).parseEntry, replyTTL(time.Millisecond))
	ask("tenantry.get", -2, oneKey|sendsValue|showsState, (*query).parseGet, replyEntry)
	ask("tenantry.check", -3, 0, (*query).parseCheck, replyCheck)
	ask("tenantry.authorize", -4, 0, (*query).parseAuthorize, replyAuthorize)
	reads := on(func(c *conn) *reader { return &c.reads })
	t.add("mget", -2, allKeys|barrier, reads((*reader).mget))
	t.add("exists", -2, allKeys|barrier, reads((*reader).exists))
	t.add("scan", -2, barrier, reads((*reader).scan))
	t.add("tenantry.authorizemany", -5, barrier, reads((*reader).authorizeMany))
	for name, cmd := range t {
		cmd.method = m.Method("resp/" + name)
	}
	t.addOthers()
	return t
}

func (t commandTable) addOthers() {
	t.add("reset", 1, open|immediate|barrier, (*conn).reset)
	t.add("quit", -1, open|immediate|barrier|saysOK, (*conn).quit)
	t.add("exec", 1, immediate, (*conn).exec)
	t.add("client|reply", 3, 0, func(c *conn, args [][]byte) error { return c.w.clientReply(args) })

	tx := on(func(c *conn) *transaction { return &c.tx })
	t.add("multi", 1, immediate|saysOK, tx((*transaction).multi))
	t.add("discard", 1, immediate|saysOK, tx((*transaction).discard))
	t.add("watch", -2, allKeys|immediate|barrier|saysOK, tx((*transaction).watch))
	t.add("unwatch", 1, saysOK, tx((*transaction).unwatch))

	client := on(func(c *conn) *handshake { return &c.handshake })
	t.add("auth", -2, open|barrier|saysOK, client((*handshake).auth))
	t.add("hello", -1, open|barrier, client((*handshake).hello))
	t.add("ping", -1, 0, client((*handshake).ping))
	t.add("echo", 2, 0, client((*handshake).ping))
	t.add("select", 2, saysOK, client((*handshake).selectDB))
	t.add("dbsize", 1, 0, client((*handshake).dbSize))
	t.add("client", -2, 0, nil)
	t.add("client|id", 2, 0, client((*handshake).getID))
	t.add("client|info", 2, 0, client((*handshake).info))
	t.add("client|list", -2, 0, client((*handshake).info))
	t.add("client|getname", 2, 0, client((*handshake).getName))
	t.add("client|setname", 3, saysOK, client((*handshake).setName))
	t.add("client|setinfo", 4, saysOK, client((*handshake).setInfo))
	t.add("client|no-evict", 3, saysOK, client((*handshake).toggle))
	t.add("client|no-touch", 3, saysOK, client((*handshake).toggle))

	near := on(func(c *conn) *nearCache { return &c.near })
	t.add("client|caching", 3, saysOK, near((*nearCache).setCaching))
	t.add("client|tracking", -3, barrier|saysOK, near((*nearCache).setTracking))
	t.add("client|trackinginfo", 2, 0, near((*nearCache).info))
	t.add("client|getredir", 2, 0, near((*nearCache).redirect))

	about := on(func(c *conn) catalog { return catalog{c.server, &c.w.replies} })
	t.add("info", -1, 0, about(catalog.info))
	t.add("command", -1, 0, about(catalog.describe))
	t.add("command|info", -2, 0, about(catalog.describe))
	t.add("command|count", 2, 0, about(catalog.count))
	t.add("command|docs", -2, 0, about(catalog.docs))
	t.add("command|list", 2, 0, about(catalog.list))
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

// resolve returns the command that the arguments call, or nil, and the error of Redis if it cannot
// run.
func (s *Server) resolve(args [][]byte) (*command, error) {
	cmd := s.find(nil, args[0])
	if cmd == nil || cmd.parse == nil && strings.Contains(cmd.name, "|") {
		return nil, s.unknown(args)
	}
	if len(args) > 1 && (cmd.name == "client" || cmd.name == "command") {
		if cmd = s.find(args[0], args[1]); cmd == nil {
			return nil, errorf("ERR unknown subcommand '%.128s'. Try %s HELP.", args[1],
				strings.ToUpper(string(args[0])))
		}
	}
	if n := len(args); cmd.arity >= 0 && n != cmd.arity || n < -cmd.arity {
		return cmd, errorf("ERR wrong number of arguments for '%s' command", cmd.name)
	}
	return cmd, nil
}

// catalog answers the commands that describe the server.
type catalog struct {
	server *Server
	w      *replies
}

// info replies to INFO. Some clients wait until "loading" is 0.
func (c catalog) info([][]byte) error {
	s := c.server
	c.w.document(fmt.Sprintf("# Server\r\nredis_version:%s\r\nredis_mode:standalone\r\n"+
		"tenantry_version:%s\r\ntenantry_node:%s\r\nuptime_in_seconds:%d\r\n\r\n"+
		"# Clients\r\nconnected_clients:%d\r\n\r\n# Persistence\r\nloading:0\r\n\r\n"+
		"# Stats\r\ntracking_total_keys:%d\r\n\r\n"+
		"# Replication\r\nrole:master\r\n\r\n# Cluster\r\ncluster_enabled:0\r\n", version, s.Version,
		s.Node, int(time.Since(s.started).Seconds()), s.Connections(), s.tracker.size()))
	return nil
}

// names returns the names of the commands that are no subcommands.
func (c catalog) names() (names []string) {
	for _, cmd := range c.server.commands {
		if !strings.Contains(cmd.name, "|") {
			names = append(names, cmd.name)
		}
	}
	return names
}

// describe describes the named commands, or all.
func (c catalog) describe(args [][]byte) error {
	names := args[min(len(args), 2):]
	if len(names) == 0 {
		names = bytes.Fields([]byte(strings.Join(c.names(), " ")))
	}
	c.w.array(len(names))
	for _, name := range names {
		cmd := c.server.find(nil, name)
		if cmd == nil {
			c.w.null()
			continue
		}
		c.w.array(6)
		c.w.text(cmd.name)
		c.w.integer(int64(cmd.arity))
		if c.w.set(1); cmd.method != nil {
			c.w.simple("readonly")
		} else {
			c.w.simple("fast")
		}
		keys := map[flags][3]int64{oneKey: {1, 1, 1}, allKeys: {1, -1, 1}} // first, last, and step
		for _, n := range keys[cmd.flags&(oneKey|allKeys)] {
			c.w.integer(n)
		}
	}
	return nil
}

func (c catalog) count([][]byte) error {
	c.w.integer(int64(len(c.names())))
	return nil
}

// docs has no documentation.
func (c catalog) docs([][]byte) error {
	c.w.mapping(0)
	return nil
}

func (c catalog) list([][]byte) error {
	c.w.texts(c.names())
	return nil
}
