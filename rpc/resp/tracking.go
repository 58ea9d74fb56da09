package resp

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// tracking is what a client has asked for with CLIENT TRACKING and CLIENT CACHING.
type tracking struct {
	on, broadcast, optIn, optOut, noLoop bool

	prefixes []string
	// caching is the answer of CLIENT CACHING for the next command: 0 without one, 1 for yes, -1 for
	// no. It lasts until the end of a transaction.
	caching int8
}

// Bounds of the prefixes of a connection. The name of each entry is shorter than maxPrefixBytes.
const maxPrefixes, maxPrefixBytes = 100, 650

// parseTracking parses the arguments of CLIENT TRACKING. The error has the text of Redis.
func parseTracking(args [][]byte) (t tracking, problem string) {
	switch strings.ToUpper(string(args[0])) {
	case "ON":
		t.on = true
	case "OFF":
	default:
		return t, "ERR syntax error"
	}
	for rest := args[1:]; len(rest) > 0; rest = rest[1:] {
		switch option := strings.ToUpper(string(rest[0])); {
		case option == "BCAST":
			t.broadcast = true
		case option == "OPTIN":
			t.optIn = true
		case option == "OPTOUT":
			t.optOut = true
		case option == "NOLOOP":
			t.noLoop = true
		case option == "PREFIX" && len(rest) > 1:
			rest = rest[1:]
			t.prefixes = append(t.prefixes, string(rest[0]))
		case option == "REDIRECT" && len(rest) > 1:
			return t, "ERR REDIRECT is not supported; use RESP3"
		default:
			return t, "ERR syntax error"
		}
	}
	return t, t.conflict()
}

// conflict returns the error for options that exclude each other.
func (t *tracking) conflict() string {
	switch {
	case !t.on:
		return ""
	case len(t.prefixes) > 0 && !t.broadcast:
		return "ERR PREFIX option requires BCAST mode to be enabled"
	case t.broadcast && (t.optIn || t.optOut):
		return "ERR OPTIN and OPTOUT are not compatible with BCAST"
	case t.optIn && t.optOut:
		return "ERR You can't specify both OPTIN mode and OPTOUT mode"
	}
	return checkPrefixes(t.prefixes)
}

func checkPrefixes(prefixes []string) (problem string) {
	for i, p := range prefixes {
		if i == maxPrefixes || len(p) > maxPrefixBytes {
			return fmt.Sprintf("ERR limit exceeded: %d prefixes of %d bytes", maxPrefixes, maxPrefixBytes)
		}
		for _, other := range prefixes[:i] {
			if strings.HasPrefix(p, other) || strings.HasPrefix(other, p) {
				return fmt.Sprintf("ERR Prefix '%.64s' overlaps with another provided prefix '%.64s'. "+
					"Prefixes for a single client must not overlap.", other, p)
			}
		}
	}
	return ""
}

// extend adds the options of an earlier CLIENT TRACKING ON. The error has the text of Redis.
func (t *tracking) extend(earlier *tracking) (problem string) {
	const first = " before disabling tracking for this client, and then re-enabling it with a " +
		"different mode."
	switch {
	case t.broadcast != earlier.broadcast:
		return "ERR You can't switch BCAST mode on/off" + first
	case t.optIn && earlier.optOut, t.optOut && earlier.optIn:
		return "ERR You can't switch OPTIN/OPTOUT mode" + first
	case t.broadcast && (len(t.prefixes) == 0 || len(earlier.prefixes) == 0):
		t.prefixes = nil // all entries
		return ""
	}
	t.prefixes = slices.Concat(earlier.prefixes, t.prefixes)
	return checkPrefixes(t.prefixes)
}

func (c *conn) clientTracking(args [][]byte) error {
	t, problem := parseTracking(args[2:])
	if problem == "" && t.on && c.tracking.on {
		problem = t.extend(&c.tracking)
	}
	switch {
	case problem != "":
		c.failure(problem)
	case !t.on:
		c.stopTracking()
		c.ok()
	case !c.resp3:
		c.failure("ERR CLIENT TRACKING needs RESP3; begin with HELLO 3")
	default:
		tenants, err := c.tenantsOf(t.prefixes)
		if err != nil {
			c.fail(err)
			return nil
		}
		c.tracking = t
		for _, tenant := range tenants {
			c.tracker.broadcast(c, tenant, t.prefixes)
		}
		c.follow(tenants...) // so that the client hears of each change after the reply
		c.ok()
	}
	return nil
}

func (c *conn) stopTracking() {
	c.tracker.forget(c)
	c.tracking = tracking{}
}

// tenantsOf returns the tenants of prefixes, which the client may read.
func (c *conn) tenantsOf(prefixes []string) (tenants []string, err error) {
	for _, p := range prefixes {
		tenant, _, ok := strings.Cut(p, ":")
		if !ok {
			return nil, request.InvalidField("prefix", "write at least TENANT:, such as 123:role:")
		}
		tenant = withoutBraces(tenant)
		if err := request.ValidateTenant("prefix", tenant); err != nil {
			return nil, err
		}
		if err := request.AuthorizeTenant(c.caller, tenant, auth.ScopeRead); err != nil {
			return nil, err
		}
		tenants = append(tenants, tenant)
	}
	return tenants, nil
}

// tracks reports whether the client may keep what it reads now.
func (t *tracking) tracks() bool {
	return t.on && (!t.optIn || t.caching > 0) && t.caching >= 0
}

// covers reports whether the client wants to hear of an entry.
func (t *tracking) covers(name []byte) bool {
	return len(t.prefixes) == 0 ||
		slices.ContainsFunc(t.prefixes, func(p string) bool { return bytes.HasPrefix(name, []byte(p)) })
}

func (c *conn) clientCaching(args [][]byte) error {
	t := &c.tracking
	yes, no := bytes.EqualFold(args[2], []byte("yes")), bytes.EqualFold(args[2], []byte("no"))
	switch {
	case !t.optIn && !t.optOut:
		c.failure("ERR CLIENT CACHING can be called only when the client is in tracking mode with " +
			"OPTIN or OPTOUT mode enabled")
	case yes && t.optIn:
		t.caching = 1
		c.ok()
	case no && t.optOut:
		t.caching = -1
		c.ok()
	case yes:
		c.failure("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	case no:
		c.failure("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	default:
		c.failure("ERR syntax error")
	}
	return nil
}

func (c *conn) clientTrackingInfo([][]byte) error {
	t := &c.tracking
	var flags []string
	for _, f := range []struct {
		set  bool
		name string
	}{
		{!t.on, "off"}, {t.on, "on"}, {t.broadcast, "bcast"}, {t.optIn, "optin"}, {t.optOut, "optout"},
		{t.caching > 0, "caching-yes"}, {t.caching < 0, "caching-no"}, {t.noLoop, "noloop"},
	} {
		if f.set {
			flags = append(flags, f.name)
		}
	}
	c.mapping(3)
	c.text("flags")
	c.set(len(flags))
	for _, name := range flags {
		c.text(name)
	}
	c.text("redirect")
	if t.on {
		c.integer(0)
	} else {
		c.integer(-1)
	}
	c.text("prefixes")
	c.texts(t.prefixes)
	return nil
}
