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

// session answers the commands with which a client introduces and describes itself.
type session struct {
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
func (s *session) auth(args [][]byte) error {
	if len(args) > 3 {
		return errSyntax
	}
	before := s.caller.ctx
	err := s.caller.identify(string(args[len(args)-1]))
	if err == nil {
		s.near.changeCaller(before)
	} else if s.caller.requests.ToError(err).Code == connect.CodeUnauthenticated {
		return redisError("WRONGPASS invalid username-password pair or user is disabled.")
	}
	return err
}

// hello chooses the version of the protocol: HELLO [VERSION [AUTH USER TOKEN] [SETNAME NAME]].
func (s *session) hello(args [][]byte) error {
	protocol := s.w.protocol()
	if args = args[1:]; len(args) > 0 {
		var ok bool
		if protocol, ok = parseInt(args[0]); !ok {
			return redisError("ERR Protocol version is not an integer or out of range")
		}
		if args = args[1:]; protocol != 2 && protocol != 3 {
			return redisError("NOPROTO unsupported protocol version")
		}
	}
	if err := s.introduce(args); err != nil {
		return err
	}
	if s.w.resp3 = protocol == 3; !s.w.resp3 { // RESP2 has no pushes
		s.near.end()
	}
	s.w.mapping(7)
	s.w.pair("server", "redis")
	s.w.pair("version", version)
	s.w.count("proto", protocol)
	s.w.count("id", s.id)
	s.w.pair("mode", "standalone")
	s.w.pair("role", "master")
	s.w.text("modules")
	s.w.array(0)
	return nil
}

// introduce applies all options of HELLO, or none.
func (s *session) introduce(options [][]byte) error {
	name, credentials := s.name, [][]byte(nil)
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
		if err := s.auth(credentials); err != nil {
			return err
		}
	}
	if !s.caller.isKnown() {
		return redisError("NOAUTH HELLO must be called with the client already authenticated, " +
			"otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and " +
			"select the RESP protocol version at the same time")
	}
	s.name = name
	return nil
}

func (s *session) ping(args [][]byte) error {
	switch len(args) {
	case 1:
		s.w.simple("PONG")
	case 2:
		s.w.bytes(args[1])
	default:
		return redisError("ERR wrong number of arguments for 'ping' command")
	}
	return nil
}

func (s *session) selectDB(args [][]byte) error {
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
func (s *session) dbSize([][]byte) error {
	s.w.integer(0)
	return nil
}

func (s *session) getID([][]byte) error {
	s.w.integer(s.id)
	return nil
}

// info replies to CLIENT INFO and CLIENT LIST [TYPE TYPE | ID ID...]. A client sees only itself.
func (s *session) info(args [][]byte) error {
	own := "normal"
	if len(args) > 3 && is(args[2], "ID") {
		own = strconv.FormatInt(s.id, 10)
	} else if len(args) > 2 && (len(args) != 4 || !is(args[2], "TYPE")) {
		return errSyntax
	}
	text := ""
	if len(args) == 2 || slices.ContainsFunc(args[3:], func(a []byte) bool { return is(a, own) }) {
		text = fmt.Sprintf("id=%d addr=%s laddr=%s name=%s age=%d idle=0 flags=N db=0 multi=-1 "+
			"user=default redir=-1 resp=%d lib-name=%s lib-ver=%s\n", s.id, s.socket.RemoteAddr(),
			s.socket.LocalAddr(), s.name, int(time.Since(s.connected).Seconds()), s.w.protocol(),
			s.library, s.libVersion)
	}
	s.w.document(text)
	return nil
}

func (s *session) getName([][]byte) error {
	if s.name == "" {
		s.w.null()
	} else {
		s.w.text(s.name)
	}
	return nil
}

func (s *session) setName(args [][]byte) error {
	if !isName(args[2]) {
		return redisError("ERR Client names cannot contain spaces, newlines or special characters.")
	}
	s.name = string(args[2])
	return nil
}

// isName reports whether a client may call itself so. Redis has no limit for the length.
func isName(name []byte) bool {
	isSpecial := func(r rune) bool { return r < '!' || r > '~' }
	return len(name) <= 256 && !bytes.ContainsFunc(name, isSpecial)
}

func (s *session) setInfo(args [][]byte) error {
	switch {
	case !isName(args[3]):
		return errorf("ERR %.64s cannot contain spaces, newlines or special characters.", args[2])
	case is(args[2], "LIB-NAME"):
		s.library = string(args[3])
	case is(args[2], "LIB-VER"):
		s.libVersion = string(args[3])
	default:
		return errorf("ERR Unrecognized option '%.64s'", args[2])
	}
	return nil
}

// toggle accepts ON and OFF for options that have no meaning here.
func (s *session) toggle(args [][]byte) error {
	if !is(args[2], "ON") && !is(args[2], "OFF") {
		return errSyntax
	}
	return nil
}
