package resp

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/server"
)

// handshake answers the commands with which a client introduces and describes itself.
type handshake struct {
	w      *writer
	caller *caller
	near   *nearCache
	socket *server.Conn

	id                        int64
	connected                 time.Time
	name, library, libVersion string
}

// version is the version of Redis that clients see. Some use their near cache only from 7.4 on.
const version = "7.4.0"

// auth takes a token as the password, and ignores the name of the user.
func (h *handshake) auth(args [][]byte) error {
	if len(args) > 3 {
		return errSyntax
	}
	before := h.caller.ctx
	err := h.caller.identify(string(args[len(args)-1]))
	if err == nil {
		h.near.changeCaller(before)
	} else if h.caller.requests.ToError(err).Code == connect.CodeUnauthenticated {
		return redisError("WRONGPASS invalid username-password pair or user is disabled.")
	}
	return err
}

// hello chooses the version of the protocol: HELLO [VERSION [AUTH USER TOKEN] [SETNAME NAME]].
func (h *handshake) hello(args [][]byte) error {
	protocol := h.w.protocol()
	if args = args[1:]; len(args) > 0 {
		var ok bool
		if protocol, ok = parseInt(args[0]); !ok {
			return redisError("ERR Protocol version is not an integer or out of range")
		}
		if args = args[1:]; protocol != 2 && protocol != 3 {
			return redisError("NOPROTO unsupported protocol version")
		}
	}
	if err := h.introduce(args); err != nil {
		return err
	}
	h.w.resp3 = protocol == 3
	if !h.w.resp3 { // RESP2 has no pushes
		h.near.end()
	}
	h.w.mapping(7)
	h.w.pair("server", "redis")
	h.w.pair("version", version)
	h.w.count("proto", protocol)
	h.w.count("id", h.id)
	h.w.pair("mode", "standalone")
	h.w.pair("role", "master")
	h.w.text("modules")
	h.w.array(0)
	return nil
}

// introduce applies all options of HELLO, or none.
func (h *handshake) introduce(options [][]byte) error {
	name, credentials := h.name, [][]byte(nil)
	for len(options) > 0 {
		switch {
		case is(options[0], "AUTH") && len(options) > 2:
			credentials, options = options[:3], options[3:]
		case is(options[0], "SETNAME") && len(options) > 1 && isName(options[1]):
			name, options = string(options[1]), options[2:]
		default:
			return errorf("ERR Syntax error in HELLO option '%.64s'", options[0])
		}
	}
	if credentials != nil {
		if err := h.auth(credentials); err != nil {
			return err
		}
	}
	if !h.caller.isKnown() {
		return redisError("NOAUTH HELLO must be called with the client already authenticated, " +
			"otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and " +
			"select the RESP protocol version at the same time")
	}
	h.name = name
	return nil
}

func (h *handshake) ping(args [][]byte) error {
	switch len(args) {
	case 1:
		h.w.simple("PONG")
	case 2:
		h.w.bytes(args[1])
	default:
		return redisError("ERR wrong number of arguments for 'ping' command")
	}
	return nil
}

func (h *handshake) selectDB(args [][]byte) error {
	switch n, ok := parseInt(args[1]); {
	case !ok:
		return redisError("ERR value is not an integer or out of range")
	case n != 0:
		return redisError("ERR DB index is out of range")
	}
	return nil
}

// dbSize replies with 0. The items are at the origin, and the number of cached entries would
// reveal the size of other tenants.
func (h *handshake) dbSize([][]byte) error {
	h.w.integer(0)
	return nil
}

func (h *handshake) getID([][]byte) error {
	h.w.integer(h.id)
	return nil
}

// info replies to CLIENT INFO and CLIENT LIST [TYPE TYPE | ID ID...]. A client sees only itself.
func (h *handshake) info(args [][]byte) error {
	own := "normal"
	if len(args) > 3 && is(args[2], "ID") {
		own = strconv.FormatInt(h.id, 10)
	} else if len(args) > 2 && (len(args) != 4 || !is(args[2], "TYPE")) {
		return errSyntax
	}
	text := ""
	if len(args) == 2 || slices.ContainsFunc(args[3:], func(a []byte) bool { return is(a, own) }) {
		text = fmt.Sprintf("id=%d addr=%s laddr=%s name=%s age=%d idle=0 flags=N db=0 multi=-1 "+
			"user=default redir=-1 resp=%d lib-name=%s lib-ver=%s\n", h.id, h.socket.RemoteAddr(),
			h.socket.LocalAddr(), h.name, int(time.Since(h.connected).Seconds()), h.w.protocol(),
			h.library, h.libVersion)
	}
	h.w.document(text)
	return nil
}

func (h *handshake) getName([][]byte) error {
	if h.name == "" {
		h.w.null()
	} else {
		h.w.text(h.name)
	}
	return nil
}

func (h *handshake) setName(args [][]byte) error {
	if !isName(args[2]) {
		return redisError("ERR Client names cannot contain spaces, newlines or special characters.")
	}
	h.name = string(args[2])
	return nil
}

// isName reports whether a client may call itself so. Redis has no limit for the length.
func isName(name []byte) bool {
	isSpecial := func(r rune) bool { return r < '!' || r > '~' }
	return len(name) <= 256 && !bytes.ContainsFunc(name, isSpecial)
}

func (h *handshake) setInfo(args [][]byte) error {
	switch {
	case !isName(args[3]):
		return errorf("ERR %.64s cannot contain spaces, newlines or special characters.", args[2])
	case is(args[2], "LIB-NAME"):
		h.library = string(args[3])
	case is(args[2], "LIB-VER"):
		h.libVersion = string(args[3])
	default:
		return errorf("ERR Unrecognized option '%.64s'", args[2])
	}
	return nil
}

// toggle accepts ON and OFF for options that have no meaning here.
func (h *handshake) toggle(args [][]byte) error {
	if !is(args[2], "ON") && !is(args[2], "OFF") {
		return errSyntax
	}
	return nil
}
