package config

import (
	"bytes"
	"crypto/tls"
	"encoding"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode"

	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
)

// Reflection finds these methods. Without one, a value would be accepted unchecked, or a secret
// would be shown.
var (
	_ = []encoding.TextUnmarshaler{
		new(Address), new(FileOrURL), new(GossipKey), new(RedisAddress), new(Secret), new(Size), new(URL),
		new(PostgresURL),
	}
	_ = []encoding.TextMarshaler{
		File(""), FileOrURL(""), GossipKey(""), PostgresURL(""), RedisAddress(""), Secret(""), Size(0),
	}
)

// Show writes the effective configuration as YAML, with secrets masked.
func Show(w io.Writer, c *Config) error { return strictyaml.Encode(w, c, false) }

// heading begins the example file.
const heading = `# Every key of the configuration with its default. A file of your own needs
# only the keys that you change. Run a node with "tenantry serve --config FILE".
# A key is commented out if its default depends on others, such as kinds.preset.
#
# Each key also has an environment variable: TENANTRY_LISTEN_RPC sets listen.rpc.
# "tenantry config check FILE" finds mistakes, and "tenantry config show" prints
# the effective configuration.
`

// Example writes the default configuration as YAML, with a comment for each key.
func Example(w io.Writer) error {
	var b strings.Builder
	if err := strictyaml.Encode(&b, Default(), true); err != nil {
		return err
	}
	_, err := io.WriteString(w, heading+"\n"+strings.ReplaceAll(b.String(), "\n# ", "\n\n# "))
	return err
}

// Insecure returns a sentence for each reason why the node needs --insecure to start.
func Insecure(c *Config) []string {
	var all []string
	anonymous := c.Auth.Mode == "none"
	if !c.Listen.RPC.Loopback() && anonymous && c.clientAuth() != tls.RequireAndVerifyClientCert {
		all = append(all, fmt.Sprintf("listen.rpc is %s, which other hosts can reach without "+
			"authentication; set auth.mode or tls.client_ca", c.Listen.RPC))
	}
	if !c.Listen.Admin.Loopback() && anonymous { // it never requires a certificate, because of probes
		all = append(all, fmt.Sprintf("listen.admin is %s, which other hosts can reach without "+
			"authentication; set auth.mode", c.Listen.Admin))
	}
	if !c.Listen.Admin.Loopback() && c.TLS.Cert == "" {
		all = append(all, fmt.Sprintf("listen.admin is %s, which other hosts can reach without "+
			"encryption; set tls.cert", c.Listen.Admin))
	}
	if resp := c.Listen.RESP; resp != "" && !resp.Loopback() {
		if anonymous && c.clientAuth() != tls.RequireAndVerifyClientCert {
			all = append(all, fmt.Sprintf("listen.resp is %s, which other hosts can reach without "+
				"authentication; set auth.mode or tls.client_ca", resp))
		}
		if c.TLS.Cert == "" {
			all = append(all, fmt.Sprintf("listen.resp is %s, which other hosts can reach without "+
				"encryption; set tls.cert", resp))
		}
	}
	if !c.Listen.Gossip.Loopback() && len(c.Cluster.SecretKeys) == 0 {
		all = append(all, fmt.Sprintf(
			"listen.gossip is %s, which other hosts can reach, but cluster.secret_keys is empty",
			c.Listen.Gossip))
	}
	return all
}

// Address is a host and a port, such as "127.0.0.1:7070", "redis:6379", or ":7070" (all
// interfaces). It may be empty.
type Address string

// UnmarshalText implements [encoding.TextUnmarshaler].
func (a *Address) UnmarshalText(text []byte) error {
	s := string(text)
	host, port, err := net.SplitHostPort(s)
	if s != "" && (err != nil || !isHost(host) || !isPort(port)) {
		return fmt.Errorf("%.60q is not an address; write host:port, such as 127.0.0.1:7070 or "+
			"[::1]:7070", s)
	}
	*a = Address(s)
	return nil
}

// Host returns the host, without brackets.
func (a Address) Host() string {
	host, _, _ := net.SplitHostPort(string(a))
	return host
}

// overlaps reports whether two servers cannot listen on both addresses.
func (a Address) overlaps(b Address) bool {
	_, port, _ := net.SplitHostPort(string(a))
	if port == "0" || !strings.HasSuffix(string(b), ":"+port) {
		return false
	}
	x, y := a.listensOn(), b.listensOn()
	switch every, everyIPv4 := netip.IPv6Unspecified(), netip.IPv4Unspecified(); {
	case x == every || y == every: // includes IPv4
		return true
	case x == everyIPv4:
		return !y.Is6()
	case y == everyIPv4:
		return !x.Is6()
	}
	return x == y && (x.IsValid() || a.Host() == b.Host())
}

// listensOn returns the IP address of a server. It is invalid for a name.
func (a Address) listensOn() netip.Addr {
	switch a.Host() {
	case "":
		return netip.IPv6Unspecified()
	case "localhost":
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	ip, _ := netip.ParseAddr(a.Host())
	return ip.Unmap()
}

// Loopback reports whether only this machine can reach the address.
func (a Address) Loopback() bool {
	ip, err := netip.ParseAddr(a.Host())
	return a.Host() == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

func isPort(s string) bool {
	p, err := strconv.ParseUint(s, 10, 16)
	return err == nil && strconv.FormatUint(p, 10) == s
}

func isHost(s string) bool {
	if strings.Contains(s, ":") {
		_, err := netip.ParseAddr(s)
		return err == nil
	}
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
	return len(s) <= 253 &&
		!strings.ContainsFunc(s, func(c rune) bool { return !strings.ContainsRune(allowed, c) })
}

// Size is a number of bytes.
type Size int64

// unit is a unit of sizes.
type unit struct {
	name  string
	bytes int64
}

// units returns the units, largest first.
func units() []unit {
	return []unit{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}
}

// UnmarshalText implements [encoding.TextUnmarshaler]; see [typed.Size].
func (s *Size) UnmarshalText(text []byte) error {
	n, err := typed.Size(string(text))
	if err == nil {
		*s = Size(n)
	}
	return err
}

// MarshalText implements [encoding.TextMarshaler].
func (s Size) MarshalText() ([]byte, error) {
	if s == 0 {
		return []byte("0B"), nil // a 0 alone would need quotes in YAML
	}
	for _, u := range units() {
		if u.bytes > 1 && int64(s)%u.bytes == 0 {
			return []byte(strconv.FormatInt(int64(s)/u.bytes, 10) + u.name), nil
		}
	}
	return strconv.AppendInt(nil, int64(s), 10), nil
}

// URL is an absolute http or https URL. It may be empty.
type URL string

// UnmarshalText implements [encoding.TextUnmarshaler]. Its errors do not quote the text, which may
// contain a password. White space would become a part of each path.
func (u *URL) UnmarshalText(text []byte) error {
	parsed, err := url.Parse(string(text))
	switch {
	case len(text) == 0:
	case bytes.ContainsFunc(text, isInvisible):
		return errors.New("has white space or an invisible character; remove it")
	case err != nil || parsed.Scheme != "http" && parsed.Scheme != "https" || parsed.Hostname() == "":
		return errors.New("is not a URL; write http://host:port or https://host")
	case parsed.Port() != "" && !isPort(parsed.Port()):
		return errors.New("has an invalid port; ports are 0 to 65535")
	case parsed.User != nil:
		return errors.New("contains a user or password; remove it and set a token instead")
	case parsed.RawQuery != "" || parsed.ForceQuery || parsed.Fragment != "":
		return errors.New("has a query or a fragment; remove it")
	}
	*u = URL(text)
	return nil
}

// File is the path of a file.
type File string

// MarshalText implements [encoding.TextMarshaler]. The path is absolute, so that the text is also
// valid in a configuration file in another folder.
func (f File) MarshalText() ([]byte, error) {
	if f == "" {
		return nil, nil
	}
	path, err := filepath.Abs(string(f))
	return []byte(path), err
}

// isPublic reports whether every user of this machine can read the file.
func (f File) isPublic() bool {
	info, err := os.Stat(string(f))
	return err == nil && info.Mode().Perm()&0o004 != 0
}

// masked replaces each secret in output.
const masked = "******"

// Secret is a text that every form of printing masks.
type Secret string

// UnmarshalText implements [encoding.TextUnmarshaler]. It removes what editors and shells add: a
// byte order mark, and line ends at the end.
func (s *Secret) UnmarshalText(text []byte) error {
	line := usertext.Line(string(text))
	if strings.ContainsFunc(line, unicode.IsControl) {
		return errors.New("has a line end or another control character; a secret is one line")
	}
	*s = Secret(line)
	return nil
}

// Reveal returns the actual text.
func (s Secret) Reveal() string { return string(s) }

// String implements [fmt.Stringer].
func (s Secret) String() string {
	if s == "" {
		return ""
	}
	return masked
}

// GoString implements [fmt.GoStringer].
func (s Secret) GoString() string { return strconv.Quote(s.String()) }

// MarshalText implements [encoding.TextMarshaler].
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// GossipKey is a secret key of 16, 24, or 32 bytes in base64.
type GossipKey string

// errGossipKey does not quote the text, which is a secret.
var errGossipKey = errors.New("is not a key; write 16, 24, or 32 bytes in base64 " +
	"(openssl rand -base64 32)")

// UnmarshalText implements [encoding.TextUnmarshaler].
func (k *GossipKey) UnmarshalText(text []byte) error {
	text = bytes.TrimSpace(usertext.UTF8(text))
	raw, err := base64.StdEncoding.Strict().DecodeString(string(text))
	if err != nil || len(raw) != 16 && len(raw) != 24 && len(raw) != 32 {
		return errGossipKey
	}
	*k = GossipKey(text)
	return nil
}

// Bytes returns the decoded key.
func (k GossipKey) Bytes() []byte {
	raw, _ := base64.StdEncoding.DecodeString(string(k))
	return raw
}

// String implements [fmt.Stringer].
func (k GossipKey) String() string { return Secret(k).String() }

// GoString implements [fmt.GoStringer].
func (k GossipKey) GoString() string { return Secret(k).GoString() }

// MarshalText implements [encoding.TextMarshaler].
func (k GossipKey) MarshalText() ([]byte, error) { return Secret(k).MarshalText() }

// Rounded returns the size in its largest unit, with at most one decimal.
func (s Size) Rounded() string {
	const step = 1024
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	value, unit := float64(s), 0
	for value >= step && unit < len(units)-1 {
		value, unit = value/step, unit+1
	}
	return strconv.FormatFloat(float64(int64(value*10))/10, 'f', -1, 64) + " " + units[unit]
}
