package resp

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

// redisError is a mistake of a client, in the words of its reply.
type redisError string

func (e redisError) Error() string { return string(e) }

func errorf(format string, args ...any) redisError {
	return redisError(fmt.Sprintf(format, args...))
}

const errSyntax redisError = "ERR syntax error"

// fail replies with an error, and returns its code.
func (r *replies) fail(m *request.Middleware, err error) connect.Code {
	if text, ok := errors.AsType[redisError](err); ok {
		r.failure(string(text))
		return connect.CodeInvalidArgument
	}
	e := m.ToError(err)
	r.failure(describe(e))
	r.isFlood = e.Delay > 0
	return e.Code
}

// describe returns the text of an error. Its first word tells clients what to do.
func describe(e *request.Error) string {
	word, retry := "ERR", e.Retry
	switch {
	case e.Code == connect.CodeUnauthenticated:
		return "NOAUTH Authentication required."
	case e.Code == connect.CodePermissionDenied:
		word = "NOPERM"
	case e.Reason == request.ReasonTenantRate:
		word = "THROTTLED"
	case retry > 0, e.Code == connect.CodeUnavailable, e.Code == connect.CodeDeadlineExceeded:
		word, retry = "TRYAGAIN", cmp.Or(retry, request.DefaultRetry)
	}
	if retry == 0 {
		return word + " " + e.Message
	}
	retry = max(retry.Round(time.Millisecond), time.Millisecond)
	return fmt.Sprintf("%s %s; retry in %v", word, e.Message, retry)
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
func newRefusals() map[string]redisError {
	all := make(map[string]redisError)
	for name := range strings.FieldsSeq(writes) {
		all[name] = errorf(
			"ERR %s changes data, and Tenantry only reads; change the item at its origin", name)
	}
	for name := range strings.FieldsSeq(otherTypes) {
		all[name] = "WRONGTYPE Operation against a key holding the wrong kind of value"
	}
	return all
}

// unknown returns the error for a command that does not exist here.
func (s *Server) unknown(args [][]byte) error {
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
	return redisError(b.String())
}
