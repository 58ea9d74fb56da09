package decisionlog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

// The outcomes.
const (
	Yes   = "yes"
	No    = "no"
	Error = "error"
)

// The protocols.
const (
	ViaREST    = "rest"
	ViaRPC     = "rpc"
	ViaRedis   = "redis"
	ViaGateway = "gateway"
	ViaAuthZEN = "authzen"
	ViaLibrary = "library"
)

// Source says how a decision was asked for.
type Source struct {
	// Via is rest, rpc, redis, gateway, authzen, or library.
	Via string
	// Route is the pattern of the gateway's route.
	Route string
	// Method and Path describe a request without a route, if the gateway only reports.
	Method, Path string
	// Unenforced is set if the gateway lets a refused request pass.
	Unenforced bool
}

// Record describes a decision. A field is empty where it does not apply. Texts from a refused
// request may have any length and any bytes.
type Record struct {
	Source

	Time                    time.Time
	Tenant, User, Operation string
	Quantity                string
	Current                 bool

	// Outcome is yes, no, or error.
	Outcome string
	// Role permits a yes.
	Role string
	// Roles are the user's, for a no.
	Roles []string
	// Reasons explain a no or an error, as "code: text". JSON has only the codes, because a text may
	// show a balance.
	Reasons []string
	// Err is the cause of an error. JSON leaves it out.
	Err             error
	Cost, Freshness string

	Node, TraceID string
	// Local is set by a library if no node has logged the decision.
	Local bool
}

const (
	// maxText is the longest valid name.
	maxText = 512
	// maxPath also limits a method.
	maxPath = 256
	// rolesEnd is the length of a line from which it takes no more roles. Container runtimes split
	// lines at 16 KiB.
	rolesEnd = 10 << 10
)

// AppendJSON encodes a record without reflection, because it runs in each decision.
func AppendJSON(line []byte, r *Record) []byte {
	line = append(line, `{"time":"`...)
	line = r.Time.UTC().AppendFormat(line, "2006-01-02T15:04:05.000Z")
	line = append(line, '"')
	line = appendField(line, "tenant", r.Tenant, maxText)
	line = appendField(line, "user", r.User, maxText)
	line = appendField(line, "operation", r.Operation, maxText)
	line = appendField(line, "outcome", r.Outcome, maxText)
	line = appendField(line, "role", r.Role, maxText)
	line = appendCodes(line, r.Reasons)
	line = appendRoles(line, r.Roles)
	line = appendField(line, "quantity", r.Quantity, maxText)
	line = appendField(line, "cost", r.Cost, maxText)
	if r.Current {
		line = append(line, `,"current":true`...)
	}
	line = appendField(line, "freshness", r.Freshness, maxText)
	line = appendField(line, "via", r.Via, maxText)
	line = appendField(line, "route", r.Route, maxText)
	line = appendField(line, "method", r.Method, maxPath)
	line = appendField(line, "path", r.Path, maxPath)
	if r.Unenforced {
		line = append(line, `,"enforced":false`...)
	}
	line = appendField(line, "node", r.Node, maxText)
	line = appendField(line, "trace_id", r.TraceID, maxText)
	if r.Local {
		line = append(line, `,"local":true`...)
	}
	return append(line, '}')
}

func appendField(line []byte, name, text string, limit int) []byte {
	if text == "" {
		return line
	}
	line = append(line, `,"`...)
	line = append(line, name...)
	line = append(line, `":`...)
	return appendText(line, text, limit)
}

func appendCodes(line []byte, reasons []string) []byte {
	if len(reasons) == 0 {
		return line
	}
	line = append(line, `,"reasons":[`...)
	seen := make([]string, 0, 8)
	for _, reason := range reasons {
		code, _, _ := strings.Cut(reason, ":")
		if !slices.Contains(seen, code) {
			seen = append(seen, code)
			line = append(appendText(line, code, maxText), ',')
		}
	}
	return append(line[:len(line)-1], ']')
}

func appendRoles(line []byte, roles []string) []byte {
	if len(roles) == 0 {
		return line
	}
	line = append(line, `,"roles":[`...)
	for i, role := range roles {
		if len(line) >= rolesEnd {
			return fmt.Appendf(line, `],"more_roles":%d`, len(roles)-i)
		}
		if i > 0 {
			line = append(line, ',')
		}
		line = appendText(line, role, maxText)
	}
	return append(line, ']')
}

// appendText appends a JSON string with the characters that fit into limit bytes. It escapes each
// unprintable one, so that no text ends a line or controls a terminal.
func appendText(line []byte, text string, limit int) []byte {
	line = append(line, '"')
	if len(text) <= limit && isPlain(text) {
		line = append(line, text...)
		return append(line, '"')
	}
	for _, c := range text { // an invalid byte becomes U+FFFD
		limit -= utf8.RuneLen(c)
		switch {
		case limit < 0:
			return append(line, '"')
		case c == '"' || c == '\\':
			line = append(line, '\\', byte(c))
		case strconv.IsPrint(c):
			line = utf8.AppendRune(line, c)
		default:
			for _, unit := range utf16.AppendRune(nil, c) {
				line = fmt.Appendf(line, `\u%04x`, unit)
			}
		}
	}
	return append(line, '"')
}

func isPlain(text string) bool {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return false
		}
	}
	return true
}
