package resp

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
)

// client is what a client has told about itself.
type client struct {
	transaction

	tracking            tracking
	connected           time.Time
	name                string
	library, libVersion string
}

// version is the version of Redis that clients see. Some use their near cache only from 7.4 on.
const version = "7.4.0"

const wrongPassword = "WRONGPASS invalid username-password pair or user is disabled."

// auth takes a token as the password, and ignores the name of the user.
func (c *conn) auth(args [][]byte) error {
	if len(args) > 3 {
		c.failure("ERR syntax error")
	} else if c.authenticate(args[len(args)-1]) {
		c.ok()
	}
	return nil
}

// authenticate replies with an error if the token is not valid.
func (c *conn) authenticate(token []byte) bool {
	err := c.identify(string(token))
	if err == nil {
		return true
	}
	if c.Requests.ToError(err).Code == connect.CodeUnauthenticated {
		c.failure(wrongPassword)
	} else {
		c.fail(err)
	}
	return false
}

// hello chooses the version of the protocol: HELLO [VERSION [AUTH USER TOKEN] [SETNAME NAME]].
func (c *conn) hello(args [][]byte) error {
	resp3, name := c.resp3, c.name
	if len(args) > 1 {
		n, ok := parseInt(args[1])
		if !ok {
			c.failure("ERR Protocol version is not an integer or out of range")
			return nil
		}
		if n != 2 && n != 3 {
			c.failure("NOPROTO unsupported protocol version")
			return nil
		}
		resp3 = n == 3
	}
	for rest := args[min(len(args), 2):]; len(rest) > 0; {
		switch option := strings.ToUpper(string(rest[0])); {
		case option == "AUTH" && len(rest) > 2:
			if !c.authenticate(rest[2]) {
				return nil
			}
			rest = rest[3:]
		case option == "SETNAME" && len(rest) > 1 && isName(rest[1]):
			name, rest = string(rest[1]), rest[2:]
		default:
			c.failure(fmt.Sprintf("ERR Syntax error in HELLO option '%.64s'", rest[0]))
			return nil
		}
	}
	if !c.isKnown() {
		c.failure("NOAUTH HELLO must be called with the client already authenticated, otherwise the " +
			"HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP " +
			"protocol version at the same time")
		return nil
	}
	if c.resp3, c.name = resp3, name; !resp3 { // RESP2 has no pushes
		c.stopTracking()
	}
	c.mapping(7)
	c.pair("server", "redis")
	c.pair("version", version)
	c.text("proto")
	c.integer(c.protocol())
	c.text("id")
	c.integer(c.id)
	c.pair("mode", "standalone")
	c.pair("role", "master")
	c.text("modules")
	c.array(0)
	return nil
}

func (c *conn) protocol() int64 {
	if c.resp3 {
		return 3
	}
	return 2
}

func (c *conn) ping(args [][]byte) error {
	switch len(args) {
	case 1:
		c.simple("PONG")
	case 2:
		c.bytes(args[1])
	default:
		c.failure("ERR wrong number of arguments for 'ping' command")
	}
	return nil
}

func (c *conn) echo(args [][]byte) error {
	c.bytes(args[1])
	return nil
}

func (c *conn) selectDB(args [][]byte) error {
	switch n, ok := parseInt(args[1]); {
	case !ok:
		c.failure("ERR value is not an integer or out of range")
	case n != 0:
		c.failure("ERR DB index is out of range")
	default:
		c.ok()
	}
	return nil
}

// info replies to INFO. Some clients wait until "loading" is 0.
func (c *conn) info([][]byte) error {
	c.document(fmt.Sprintf("# Server\r\nredis_version:%s\r\nredis_mode:standalone\r\n"+
		"tenantry_version:%s\r\ntenantry_node:%s\r\nuptime_in_seconds:%d\r\n\r\n"+
		"# Clients\r\nconnected_clients:%d\r\n\r\n# Persistence\r\nloading:0\r\n\r\n"+
		"# Stats\r\ntracking_total_keys:%d\r\n\r\n"+
		"# Replication\r\nrole:master\r\n\r\n# Cluster\r\ncluster_enabled:0\r\n", version, c.Version,
		c.Node, int(time.Since(c.started).Seconds()), c.Connections(), c.tracker.size()))
	return nil
}

func (c *conn) resetAll([][]byte) error {
	c.reset()
	c.simple("RESET")
	return nil
}

func (c *conn) quit([][]byte) error {
	c.ok()
	return errQuit
}

func (c *conn) clientID([][]byte) error {
	c.integer(c.id)
	return nil
}

// clientInfo replies to CLIENT INFO and CLIENT LIST. A client sees only itself.
func (c *conn) clientInfo([][]byte) error {
	multi := -1
	if c.queue != nil {
		multi = len(c.queue)
	}
	c.document(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s age=%d idle=0 flags=N db=0 multi=%d "+
		"user=default redir=-1 resp=%d lib-name=%s lib-ver=%s\n", c.id, c.socket.RemoteAddr(),
		c.socket.LocalAddr(), c.name, int(time.Since(c.connected).Seconds()), multi, c.protocol(),
		c.library, c.libVersion))
	return nil
}

func (c *conn) clientGetName([][]byte) error {
	if c.name == "" {
		c.null()
	} else {
		c.text(c.name)
	}
	return nil
}

func (c *conn) clientSetName(args [][]byte) error {
	if !isName(args[2]) {
		c.failure("ERR Client names cannot contain spaces, newlines or special characters.")
		return nil
	}
	c.name = string(args[2])
	c.ok()
	return nil
}

// isName reports whether a client may call itself so. Redis has no limit for the length.
func isName(name []byte) bool {
	isSpecial := func(r rune) bool { return r < '!' || r > '~' }
	return len(name) <= 256 && !bytes.ContainsFunc(name, isSpecial)
}

func (c *conn) clientSetInfo(args [][]byte) error {
	switch attribute := strings.ToUpper(string(args[2])); {
	case !isName(args[3]):
		c.failure(fmt.Sprintf("ERR %.64s cannot contain spaces, newlines or special characters.",
			args[2]))
	case attribute == "LIB-NAME":
		c.library = string(args[3])
		c.ok()
	case attribute == "LIB-VER":
		c.libVersion = string(args[3])
		c.ok()
	default:
		c.failure(fmt.Sprintf("ERR Unrecognized option '%.64s'", args[2]))
	}
	return nil
}

// clientSwitch accepts ON and OFF for options that have no meaning here.
func (c *conn) clientSwitch(args [][]byte) error {
	if value := strings.ToUpper(string(args[2])); value == "ON" || value == "OFF" {
		c.ok()
	} else {
		c.failure("ERR syntax error")
	}
	return nil
}

func (c *conn) commandAll([][]byte) error {
	names := c.commandNames()
	c.array(len(names))
	for _, name := range names {
		c.describeCommand(c.commands[name])
	}
	return nil
}

// commandNames returns the names of the commands that are no subcommands.
func (c *conn) commandNames() (names []string) {
	for name := range c.commands {
		if !strings.Contains(name, "|") {
			names = append(names, name)
		}
	}
	return names
}

func (c *conn) describeCommand(cmd *command) {
	if cmd == nil {
		c.null()
		return
	}
	c.array(6)
	c.text(cmd.name)
	c.integer(int64(cmd.arity))
	c.set(1)
	if cmd.method != nil {
		c.simple("readonly")
	} else {
		c.simple("fast")
	}
	c.integer(int64(cmd.keys[0]))
	c.integer(int64(cmd.keys[1]))
	c.integer(int64(min(cmd.keys[0], 1)))
}

func (c *conn) commandCount([][]byte) error {
	c.integer(int64(len(c.commandNames())))
	return nil
}

// commandDocs has no documentation.
func (c *conn) commandDocs([][]byte) error {
	c.mapping(0)
	return nil
}

func (c *conn) commandInfo(args [][]byte) error {
	if len(args) == 2 {
		return c.commandAll(nil)
	}
	c.array(len(args) - 2)
	for _, name := range args[2:] {
		c.describeCommand(c.find(nil, name))
	}
	return nil
}

func (c *conn) commandList([][]byte) error {
	names := c.commandNames()
	for i := range names {
		names[i] = strings.ToLower(names[i])
	}
	c.texts(names)
	return nil
}

// pair appends a pair of a map.
func (r *replies) pair(key, value string) {
	r.text(key)
	r.text(value)
}
