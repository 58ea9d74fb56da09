package subscriber

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// addressList is the content of a list of addresses.
type addressList struct {
	addresses          []string // host:port, without duplicates
	username, password string
	secure             bool
}

func parseAddresses(addresses []string) (addressList, error) {
	var e addressList
	hasURL := false
	for _, address := range addresses {
		if strings.ContainsAny(address, "/@") {
			u, err := parseURL(address)
			if err != nil {
				return addressList{}, err
			}
			password, _ := u.User.Password()
			secure := u.Scheme == "rediss" || u.Scheme == "valkeys"
			if hasURL && secure != e.secure || !agree(&e.username, u.User.Username()) ||
				!agree(&e.password, password) {
				return addressList{}, errors.New("the URLs differ in scheme, user, or password; " +
					"use the same for all servers")
			}
			hasURL, e.secure = true, secure
			address = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "6379"))
		}
		if !slices.Contains(e.addresses, address) {
			e.addresses = append(e.addresses, address)
		}
	}
	return e, nil
}

// agree sets an empty field, and reports whether the value is empty or equals the field.
func agree(field *string, value string) bool {
	setDefault(field, value)
	return value == "" || value == *field
}

var errURL = errors.New("invalid Redis URL; write redis://user:password@host:port, or rediss:// " +
	"for TLS, and percent-encode special characters in the password")

// harmlessOptions matches the options of other clients that ask for the default behavior: to find a
// host in either family of addresses, and to verify its certificate.
var harmlessOptions = regexp.MustCompile(`(?i)^((family=[046]|ssl_cert_reqs=(cert_)?required)&?)*$`)

func parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.Fragment != "" || strings.Contains(u.RawQuery, "@") ||
		!slices.Contains([]string{"redis", "rediss", "valkey", "valkeys"}, u.Scheme) ||
		strings.Trim(u.Path, "/0123456789") != "" {
		return nil, errURL
	}
	if _, err := strconv.ParseUint(cmp.Or(u.Port(), "0"), 10, 16); err != nil {
		return nil, errURL
	}
	if !harmlessOptions.MatchString(u.RawQuery) {
		return nil, errors.New("the options of a Redis URL have no effect; remove the part from '?' on")
	}
	return u, nil
}

// WithoutURLs returns an equivalent configuration whose addresses are all host:port, so that they
// are safe to print. It moves the credentials and the encryption of URLs such as
// rediss://user:password@host:port/0 into their fields. The port defaults to 6379. The database has
// no effect, because all databases share the channels. Errors never quote an address.
func (c Config) WithoutURLs() (Config, error) {
	e, err := parseAddresses(c.Addresses)
	if err != nil {
		return c, err
	}
	c.Addresses = e.addresses
	if e.secure && c.TLS == nil {
		c.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	username, password, file := &c.Username, &c.Password, &c.PasswordFile
	if c.Mode == ModeSentinel {
		username, password, file = &c.SentinelUsername, &c.SentinelPassword, &c.SentinelPasswordFile
	}
	*username = cmp.Or(e.username, *username)
	if e.password != "" {
		*password, *file = e.password, ""
	}
	return c, nil
}
