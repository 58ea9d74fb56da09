package config

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/subscriber"
)

// sharedChannels explains why no setting selects a database. An operator who relies on one would
// get the events of another environment.
const sharedChannels = "pub/sub ignores the number, so nodes get the events of all databases; " +
	"remove it, and give each environment its own redis.namespace"

// databaseOption matches the other ways in which clients select a database: redis://host?db=3,
// host:6379/3, and host:6379,defaultDatabase=3.
var databaseOption = regexp.MustCompile(`(?i)(^|[?&,;])(db|(default)?database)=\d+([&,;][^@]*)?$|` +
	`^[^/@]+/\d+$`)

// RedisAddress is host:port, or a URL such as rediss://user:password@host:port. Every form of
// printing masks the credentials.
type RedisAddress string

// UnmarshalText implements [encoding.TextUnmarshaler]. Its errors quote no text that may have a
// password.
func (a *RedisAddress) UnmarshalText(text []byte) error {
	given := RedisAddress(strings.TrimSpace(string(text)))
	if databaseOption.MatchString(string(given)) {
		return errors.New("selects a database, but " + sharedChannels)
	}
	bus, err := subscriber.Config{Addresses: []string{string(given)}}.WithoutURLs()
	if err != nil {
		return err
	}
	if new(Address).UnmarshalText([]byte(bus.Addresses[0])) != nil {
		return errors.New("is not an address; write host:port, such as 127.0.0.1:6379, or a URL such " +
			"as rediss://user:password@host:6380")
	}
	*a = given
	return nil
}

// hostPort returns the address without the other parts of a URL.
func (a RedisAddress) hostPort() Address {
	bus, _ := subscriber.Config{Addresses: []string{string(a)}}.WithoutURLs()
	return Address(bus.Addresses[0])
}

// database returns the number in a URL such as redis://host/3, or "".
func (a RedisAddress) database() string {
	u, err := url.Parse(string(a))
	if err != nil || u.Host == "" {
		return ""
	}
	return strings.Trim(u.Path, "/")
}

// String implements [fmt.Stringer].
func (a RedisAddress) String() string {
	u, err := url.Parse(string(a))
	if err != nil || u.User == nil {
		return string(a)
	}
	return u.Scheme + "://" + masked + "@" + u.Host + u.Path
}

// GoString implements [fmt.GoStringer].
func (a RedisAddress) GoString() string { return strconv.Quote(a.String()) }

// MarshalText implements [encoding.TextMarshaler].
func (a RedisAddress) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// Bus returns the settings of this section, with addresses that are safe to print. Their TLS is
// only set by a rediss:// URL, and lacks the files of redis.tls.
func (r *Redis) Bus() (subscriber.Config, error) {
	addresses := make([]string, len(r.Addresses))
	for i, a := range r.Addresses {
		addresses[i] = string(a)
	}
	return subscriber.Config{
		Mode: subscriber.Mode(r.Mode), Addresses: addresses, MasterName: r.MasterName, Sharded: r.Sharded,
		Username: r.Username, Password: r.Password.Reveal(), PasswordFile: string(r.PasswordFile),
		SentinelUsername: r.SentinelUsername, SentinelPassword: r.SentinelPassword.Reveal(),
		SentinelPasswordFile: string(r.SentinelPasswordFile),
		Namespace:            r.Namespace, Heartbeat: r.Heartbeat, Connections: r.Connections,
		AllowReplica: r.Replica == "allow", DialInterval: r.DialInterval,
	}.WithoutURLs()
}

// derive sets the keys that follow from others.
func (r *Redis) derive(report *strictyaml.Report) {
	if r.Sharded && !report.Given("redis.connections") {
		r.Connections = subscriber.ShardedConnections
	}
	if bus, _ := r.Bus(); bus.TLS != nil {
		r.TLS.Enabled = true
	}
}

// Warnings returns the settings of a valid section that have no effect.
func (r *Redis) Warnings() (all []string) {
	if n := len(r.Addresses); n > 1 && r.Mode == "standalone" {
		all = append(all, fmt.Sprintf("redis.addresses has %d servers, but mode standalone uses only "+
			"the first; remove the others, or set redis.mode", n))
	}
	if r.Replica == "allow" && r.Mode != "standalone" {
		all = append(all, "redis.replica has no effect in mode "+r.Mode+"; remove it")
	}
	if r.DialInterval > 0 && r.Mode != "standalone" {
		all = append(all, "redis.dial_interval has no effect in mode "+r.Mode+"; remove it")
	} else if r.DialInterval > 0 && r.DialInterval < r.Heartbeat {
		all = append(all, "redis.dial_interval has no effect below redis.heartbeat; remove it")
	}
	if text := DatabaseWarning("redis.addresses", r.Addresses...); text != "" {
		all = append(all, text)
	}
	if text := r.URLWarning(); text != "" {
		all = append(all, text)
	}
	if r.DatabaseVariable != "" {
		all = append(all, r.DatabaseVariable+" selects a database, but "+sharedChannels)
	}
	all = append(all, straySpace("redis.password", r.Password, r.PasswordFile)...)
	all = append(all, straySpace("redis.sentinel_password", r.SentinelPassword,
		r.SentinelPasswordFile)...)
	bus, _ := r.Bus()
	if bus.Password != r.Password.Reveal() && (r.Password != "" || r.PasswordFile != "") {
		all = append(all, "the password in redis.addresses replaces redis.password and "+
			"redis.password_file; remove one")
	}
	return all
}

// DatabaseWarning returns a warning if an address of a setting selects a database, or else "".
func DatabaseWarning(setting string, addresses ...RedisAddress) string {
	for _, a := range addresses {
		if number := a.database(); number != "" {
			return fmt.Sprintf("%s selects database %.20s, but %s", setting, number, sharedChannels)
		}
	}
	return ""
}

// noteURL remembers a variable with the URL of a Redis, unless a setting names a host.
func (r *Redis) noteURL(report *strictyaml.Report, variables map[string]string) {
	hasHost := variables["REDIS_HOST"] != "" || variables[Variable(keyAddresses)] != ""
	if hasHost || report.Given(keyAddresses) {
		return
	}
	for _, name := range []string{"REDIS_URL", "REDIS_TLS_URL", "REDIS_PRIVATE_URL", "REDIS_URI"} {
		if variables[name] != "" {
			r.URLVariable = name
			return
		}
	}
}

// URLWarning returns a warning if the default host is in use although a variable names a Redis, or
// else "".
func (r *Redis) URLWarning() string {
	if r.URLVariable == "" {
		return ""
	}
	return fmt.Sprintf(`%s is set, but redis.addresses is not, so the bus is %s; to use the `+
		`variable, write redis: {addresses: ["${%[1]s}"]}`, r.URLVariable, r.Addresses[0])
}

// databaseVariable matches the variables with which applications select a database.
var databaseVariable = regexp.MustCompile(`^REDIS_(DB|DATABASE)(_?(INDEX|NUM|NUMBER|ID))?$`)

// noteDatabase remembers a variable that selects a database.
func (r *Redis) noteDatabase(report *strictyaml.Report, variables map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		unprefixed, isOurs := strings.CutPrefix(name, prefix)
		switch {
		case !databaseVariable.MatchString(unprefixed):
		case isOurs:
			report.Variable(name, "", "selects a database, but %s", sharedChannels)
		default:
			r.DatabaseVariable = name
		}
	}
}

func (k checker) redis(r *Redis) {
	for _, key := range []string{"redis.db", "redis.database"} {
		if k.r.Given(key) {
			k.r.Add(key, "selects a database, but %s", sharedChannels)
		}
	}
	if len(r.Addresses) == 0 {
		k.add("redis.addresses", "is empty; write at least one, such as 127.0.0.1:6379")
	}
	for i, a := range r.Addresses {
		k.reachable(strictyaml.Index("redis.addresses", i), a.hostPort())
	}
	_, err := r.Bus()
	k.valid("redis.addresses", err)
	parts := strings.Split(r.Namespace, ":")
	if slices.ContainsFunc(parts, func(s string) bool { return !isName(s) }) {
		k.add("redis.namespace", invalidName+", or join such names with ':'", r.Namespace)
	}
	for key, name := range map[string]string{
		"redis.username": r.Username, "redis.sentinel_username": r.SentinelUsername,
		"redis.master_name": r.MasterName,
	} {
		if strings.ContainsFunc(name, isInvisible) {
			k.add(key, "%.70q has white space or an invisible character; remove it", name)
		}
	}
	k.secret("redis.password", r.Password, r.PasswordFile, nil)
	k.secret("redis.sentinel_password", r.SentinelPassword, r.SentinelPasswordFile, nil)
	k.redisMode(r)
}

// redisMode rejects the keys of other modes.
func (k checker) redisMode(r *Redis) {
	if r.Sharded && r.Mode != "cluster" {
		k.conflict("redis.sharded", "redis.mode", "needs a Redis Cluster; set redis.mode to cluster")
	}
	if r.Mode == "sentinel" && r.MasterName == "" {
		k.conflict("redis.master_name", "redis.mode",
			"is empty; write the name by which the sentinels know the master, such as mymaster")
	}
	for key, isSet := range map[string]bool{
		"redis.master_name": r.MasterName != "", "redis.sentinel_username": r.SentinelUsername != "",
		"redis.sentinel_password":      r.SentinelPassword != "",
		"redis.sentinel_password_file": r.SentinelPasswordFile != "",
	} {
		if isSet && r.Mode != "sentinel" {
			k.conflict(key, "redis.mode", "has no effect in mode %s; remove the key, or set redis.mode "+
				"to sentinel", r.Mode)
		}
	}
}
